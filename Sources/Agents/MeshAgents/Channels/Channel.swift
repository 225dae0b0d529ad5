internal import CSodium
internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshJournal
internal import MeshKnowledge
internal import MeshModels
internal import MeshRuns

/// One element of an agent's `spec.channels`: a service whose messages start runs, and which gets the answers.
struct Channel: Sendable, Decodable {
    enum Kind: String, Sendable {
        case webhook, whatsapp, slack, gitea, github

        /// The prefix for the route that names no agent.
        static let sharedPrefix = "wa_"

        /// What the names of senders' sessions begin with. The first is that of the agent's own route.
        var sessionPrefixes: [String] { [self.rawValue + "_"] + (self == .whatsapp ? [Self.sharedPrefix] : []) }
    }

    struct Message: Sendable {
        var id: String
        var sender: String
        var text: String
        /// One of several conversations of the sender.
        var session: String?
    }

    let kind: Kind
    /// Signs the requests to the mesh, and a webhook's answers. Nil if the channel takes no requests.
    let secret: APIKey.Source?
    /// For each sender.
    let limit: RateLimit?
    /// Where a webhook's answers go. Without it, they are the responses to its requests.
    private(set) var replyURL: MeshModels.Endpoint?
    private(set) var whatsApp: WhatsApp?
    private(set) var slack: SlackAPI?
    private(set) var audience = SlackAudience()
    private(set) var forge: ForgeSettings?
    let rules: EventRules

    init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        let types = ["gitea", "github", "slack", "webhook", "whatsapp"]
        self.kind = Kind(rawValue: try fields.requiredChoice("type", among: types)) ?? .webhook
        if let forge = ForgeSettings.Kind(rawValue: self.kind.rawValue) {
            do { self.forge = try ForgeSettings(forge, channel: fields) } catch var error as DocumentError {
                // A stored Astromesh file may have a channel of any type, and must load.
                error.isUnsupported = true
                throw error
            }
        }
        self.rules = try EventRules(fields, isSlack: self.kind == .slack)
        self.limit = try fields.section("rate_limit").map { try RateLimit($0) }
        if self.forge != nil {
            self.secret = nil
        } else if self.kind == .webhook {
            let config = try fields.requiredSection("config")
            self.replyURL = try config.optional("reply_url")
            // The receiver of a signature can test guesses of the secret.
            self.secret = try config.channelSecret("secret", sentTo: self.replyURL)
        } else if self.kind == .slack {
            do {
                let config = try fields.section("config")
                let slack = try SlackAPI(config)
                let isSigned = try slack.appToken == nil || config?.has("signing_secret") == true
                self.secret = isSigned ? try SlackAPI.secret("signing_secret", in: config) : nil
                self.slack = slack
                if let config { self.audience = try SlackAudience(config) }
            } catch var error as DocumentError {
                // A stored Astromesh file may have any Slack channel, and must load.
                error.isUnsupported = true
                throw error
            }
        } else {
            let config = try fields.section("config")
            self.secret = try WhatsApp.secret("app_secret", in: config)
            self.whatsApp = try WhatsApp(config)
        }
    }

    /// The namespace that has given the secret, and so decides who may post.
    var team: String? {
        [self.secret, self.slack?.appToken, self.forge?.token].compactMap { $0?.reference?.namespace }.first
    }

    /// Those that it has.
    var secrets: [APIKey.Source] {
        [self.secret, self.whatsApp?.verifyToken, self.whatsApp?.accessToken, self.slack?.token, self.slack?.appToken]
            .compactMap(\.self) + [self.forge?.token].compactMap(\.self)
    }

    /// A team's senders must not reach the sessions and the memory of the admin token, so their runs have an owner.
    var caller: Caller {
        var caller = Caller.admin
        if let team = self.team { caller.enter(team, as: "node:channels") }
        return caller
    }

    var storedSecrets: [SecretReference] { self.secrets.compactMap(\.reference) }

    /// The value of `X-Hub-Signature-256` for a body. Nil without a secret.
    func signature(of body: [UInt8]) throws -> String? {
        try self.secret.map { "sha256=" + WebhookSignature.hex(of: body, secret: try $0.read().revealSecret()) }
    }

    /// The time taken does not depend on where the texts differ.
    static func isEqual(_ offered: String, _ expected: String) -> Bool {
        let offered = Array(offered.utf8)
        let expected = Array(expected.utf8)
        guard offered.count == expected.count else { return false }
        // Both buffers have this size.
        return unsafe sodium_memcmp(offered, expected, expected.count) == 0
    }

    func messages(in json: JSONValue?) throws(MeshError) -> [Message] {
        if let json, let whatsApp = self.whatsApp { return whatsApp.messages(in: json) }
        guard let id = json?["id"]?.string, let sender = json?["sender"]?.string, let text = json?["text"]?.string
        else {
            throw MeshError(
                .invalidArgument, "the body is not a message",
                hint: #"send {"id": "1", "sender": "ann", "text": "Hello"}, or a JSON event with X-GitHub-Delivery"#)
        }
        let sessions = ["session", "session_id", "sessionId"].compactMap { json?[$0] }.filter { $0 != .null }
        guard sessions.allSatisfy({ $0.string != nil && $0 == sessions.first }) else {
            throw MeshError(.invalidArgument, "a message names at most one session, as a string")
        }
        return [Message(id: id, sender: sender, text: text, session: sessions.first?.string)]
    }

    /// The key of a message's run. No `Idempotency-Key` has a line feed, so only a channel can start such a run.
    func idempotencyKey(of id: String, from sender: String) -> String { "\(self.kind)\n\(digest(sender, id))" }
}
