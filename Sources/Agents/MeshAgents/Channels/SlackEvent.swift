internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

/// A delivery of Slack's Events API.
struct SlackEvent {
    /// What a person has written, in a thread or at the start of one.
    struct Message {
        var thread: SlackThread
        /// The same for the two events of a message that mentions the app.
        var id: String
        var sender: String
        var text: String
        /// It mentions the app, or is a direct message to it.
        var isAddressed: Bool
        var isReply: Bool
        /// It is in a direct conversation with the app.
        var isDirect: Bool
        /// It mentions a person or a group other than the app.
        var mentionsOthers: Bool
    }

    /// Other subtypes are edits, deletions and notices.
    private static let spokenSubtypes: [JSONValue?] = [nil, "file_share", "thread_broadcast"]
    private static let mentions = ["<@", "<!subteam", "<!here", "<!channel", "<!everyone"]

    let body: JSONValue

    private var event: JSONValue { self.body["event"] ?? .null }
    private var bots: [String] {
        (self.body["authorizations"]?.array ?? []).filter { $0["is_bot"] == true }.compactMap { $0["user_id"]?.string }
    }

    /// The app has caused it. An agent that answered it would never stop.
    var isOwn: Bool {
        [self.event, self.event["message"], self.event["previous_message"]].compactMap(\.self).contains { part in
            let app = part["app_id"] ?? part["bot_profile"]?["app_id"]
            let isApps = part["bot_id"]?.string != nil && app != nil && app == self.body["api_app_id"]
            return isApps || part["user"]?.string.map(self.bots.contains) == true
        }
    }

    /// Nil for other events. Two bots could answer each other for ever, so no bot's message counts.
    var message: Message? {
        let event = self.event
        guard ["message", "app_mention"].contains(event["type"]), Self.spokenSubtypes.contains(event["subtype"]),
            event["bot_id"]?.string == nil, event["edited"] == nil, !self.isOwn, let sender = event["user"]?.string,
            let channel = event["channel"]?.string, let time = event["ts"]?.string
        else { return nil }
        let written = event["text"]?.string ?? ""
        let bare = self.bots.reduce(written) { $0.replacing("<@\($1)> ", with: "").replacing("<@\($1)>", with: "") }
        let attached = SlackContent.attached(to: event)
        let text = SlackContent.unescaped(bare.isEmpty && attached.isEmpty ? written : bare)
        let root = event["thread_ts"]?.string ?? time
        let isDirect = event["channel_type"] == "im"
        return Message(
            thread: SlackThread(channel: channel, root: root), id: "\(channel)/\(time)", sender: sender,
            text: ([text].filter { !$0.isEmpty } + attached).joined(separator: "\n"),
            isAddressed: event["type"] == "app_mention" || isDirect || bare != written, isReply: root != time,
            isDirect: isDirect, mentionsOthers: Self.mentions.contains { bare.contains($0) })
    }
}

/// Where a run's answer goes. A run's webhook stores it.
struct SlackThread: Codable, Sendable {
    static let senderLabel = "sender"
    static let channelLabel = "slack_channel"
    /// Begins the name under which a person answers questions.
    static let approverPrefix = "slack:"

    var channel: String
    /// The `ts` of its first message, or an empty text for the conversation outside its threads.
    var root: String
    /// Among the agent's channels of the type `slack`.
    var index = 0

    private enum CodingKeys: String, CodingKey { case channel, root, index }

    var session: String { "slack_\(self.channel)_\(self.root)" }
    /// The session of a direct conversation.
    var directSession: String { "slack_\(self.channel)" }
}

extension Question {
    /// Its approvers that are people in Slack.
    var slackApprovers: [String] { (self.approvers ?? []).filter { $0.hasPrefix(SlackThread.approverPrefix) } }

    /// Anyone can write to a Slack app, so a question must name who may answer it there.
    func admits(slackUser user: String, ofRunBy sender: String?) -> Bool {
        guard SlackMessage.fits(self) else { return false }
        if user == sender, self.isForEndUser == true { return true }
        if user == sender, self.excludesOwner == true { return false }
        return self.slackApprovers.contains { Caller.matches(SlackThread.approverPrefix + user, $0) }
    }
}
