// What `meshnode deadletters` shows. The names are those of the JSON, which is snake_case.
// swift-format-ignore-file: AlwaysUseLowerCamelCase

internal import MeshCore
public import MeshMailboxes

public struct DeadLetterView: Codable, Sendable {
    /// Partition and number, such as `17-3`.
    public var id: String
    public var path: String
    public var message_id: String
    public var sender: String
    public var reason: String
    /// Turns that failed.
    public var failures: Int
    /// When it was given up, in milliseconds since 1970.
    public var at: UInt64
    public var bytes: UInt64
    /// `tell`, `ask`, `timer`, `reply` or `failure`. These three are nil if the partition's leader did not send the details.
    public var kind: String?
    public var method: String?
    public var replayable: Bool?
    /// Only of one that is shown alone: as text, or in base64 where it is none.
    public var body: String?
    public var body_base64: String?

    public init(_ id: DeadLetterID, _ record: DeadLetterRecord) {
        self.id = id.description
        self.path = record.path.description
        self.message_id = record.id.description
        self.sender = record.sender
        self.reason = record.reason
        self.failures = Int(record.failures)
        self.at = record.wallClock
        self.bytes = record.byteCount
    }

    public init(_ id: DeadLetterID, _ record: DeadLetterRecord, _ envelope: Envelope) {
        self.init(id, record)
        self.kind = "\(envelope.kind)"
        self.replayable = envelope.isReplayable
        let call = envelope.callback?.call ?? envelope.message.body
        self.method = jsonMembers(of: call)?["$method"].flatMap { try? JSON.decode(String.self, from: call[$0]) }
            .map { clipped($0, toBytes: 64) }
    }
}

public struct DeadLettersView: Codable, Sendable {
    public var dead_letters: [DeadLetterView]
    /// Where the next page begins; nil on the last one.
    public var next: String?
    /// Names of members that did not answer in time: of what they lead nothing is listed.
    public var missing: [String]
    /// Partitions that nobody leads who answers: of those neither.
    public var leaderless: Int

    public init(dead_letters: [DeadLetterView], next: String?, missing: [String], leaderless: Int) {
        self.dead_letters = dead_letters
        self.next = next
        self.missing = missing
        self.leaderless = leaderless
    }
}

/// Which dead letters something is done to.
public enum DeadLetterSelection: Hashable, Sendable {
    case named([DeadLetterID])
    /// All of the paths that begin so.
    case under(String)
}

public struct DeadLetterResultView: Codable, Sendable {
    public var done: [String] = []
    /// Named, and not there, or not any more.
    public var absent: [String] = []
    /// Why each of these was not replayed, by id; nil if there is none.
    public var refused: [String: String]?
    /// There are more than one order takes.
    public var more = false
    /// Names of members that did not answer in time: what they lead was not looked at.
    public var unreached: [String] = []
    /// Partitions that nobody leads who answers: nor were those.
    public var leaderless = 0

    public init() {}
}
