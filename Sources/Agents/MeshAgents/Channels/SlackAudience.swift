internal import MeshAPI
internal import MeshDocuments

/// Whose messages a Slack channel answers: its `config.replies` and `config.senders`.
struct SlackAudience: Sendable {
    /// Which replies in a thread start a run.
    private enum Replies: String, CaseIterable {
        case all
        case unlessToOthers = "unless_to_others"
        case mentions
    }

    private var replies = Replies.all
    private var isOwnOrganizationOnly = true

    init() {}

    init(_ config: FieldReader) throws {
        let replies = try config.newer("replies") {
            try config.choice("replies", among: Replies.allCases.map(\.rawValue))
        }
        let senders = try config.newer("senders", isLimit: true) {
            try config.choice("senders", among: ["all", "own_organization"])
        }
        self.replies = replies.flatMap(Replies.init) ?? .all
        self.isOwnOrganizationOnly = senders != "all"
    }

    /// Whether the message may start a run or answer a question.
    func hears(_ message: SlackEvent.Message) -> Bool {
        message.isAddressed || message.isReply && (self.replies == .all || !message.mentionsOthers)
    }

    /// Whether a message that is heard starts a run.
    func answers(_ message: SlackEvent.Message) -> Bool { message.isAddressed || self.replies != .mentions }

    /// `body` is an event or a click. In a channel that is shared with another organization, a sender whose home is
    /// unknown is not admitted.
    func admits(_ sender: SlackMember, of body: JSONValue) -> Bool {
        let isShared = body["is_ext_shared_channel"]?.bool
        guard self.isOwnOrganizationOnly, isShared != false else { return true }
        let event = body["event"] ?? .null
        let stated = [event["user_team"], event["team"], body["user"]?["team_id"]].compactMap { $0?.string }
        let homes = stated.prefix(1) + sender.homes
        return homes.isEmpty ? isShared == nil : homes.contains(where: Self.installation(in: body).contains)
    }

    /// The ids of the workspace and the organization that have installed the app.
    private static func installation(in body: JSONValue) -> Set<String> {
        // In a shared channel, an event's own `team_id` may be that of the other side.
        let ofEvent = (body["authorizations"]?.array ?? [body]).flatMap { [$0["team_id"], $0["enterprise_id"]] }
        let ofClick = [body["team"]?["id"], body["team"]?["enterprise_id"], body["enterprise"]?["id"]]
        return Set((ofEvent + ofClick).compactMap { $0?.string })
    }
}
