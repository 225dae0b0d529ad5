internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// The `answer` frame of an actor's turn.
struct WorkerAnswer {
    let turn: TurnAnswer
    /// The runs to start, as the worker has listed them.
    let starts: [UInt8]?
    /// Deletions come first. A list, since a dictionary would take two spellings of `é` for one key.
    let changes: [(key: String, value: [UInt8]?)]
    /// The worker may send no message to a path below `/meshnode/`.
    let isRestricted: Bool
    /// The worker's, if the answer starts runs.
    let key: WorkerKey?

    init(_ frame: [UInt8], to id: MessageID, retry: RetryPolicy? = nil) throws(TurnFailure) {
        guard let members = jsonMembers(of: frame) else { throw .answerIsNotJSON }
        func member(_ name: String) -> [UInt8]? {
            members[name].flatMap { frame[$0].first == UInt8(ascii: "n") ? nil : Array(frame[$0]) }
        }
        guard let line = member("answer"), LooseJSON.members(of: line)["id"] != nil else {
            throw Self.invalid("'answer' is not an object with the message's 'id'")
        }
        self.turn = try ExecLine.answer(in: line, to: id.description, retry: retry).turn
        self.starts = LooseJSON.members(of: line)["start"].flatMap {
            line[$0].first == UInt8(ascii: "n") ? nil : Array(line[$0])
        }
        self.changes = try Self.deletions(member("delete")) + Self.values(member("set"))
        self.isRestricted = members["restricted"] != nil
        let key = self.starts == nil ? nil : member("caller")
        self.key = key.flatMap { try? JSON.decode(WorkerKey.self, from: $0) }
    }

    private static func deletions(_ list: [UInt8]?) throws(TurnFailure) -> [(key: String, value: [UInt8]?)] {
        guard let list else { return [] }
        guard let keys = try? JSON.decode([String].self, from: list) else {
            throw self.invalid("'delete' is not a list of Unicode strings")
        }
        return keys.map { ($0, nil) }
    }

    /// The values are kept as the worker wrote them.
    private static func values(_ object: [UInt8]?) throws(TurnFailure) -> [(key: String, value: [UInt8]?)] {
        guard let object else { return [] }
        guard object.first == UInt8(ascii: "{") else { throw self.invalid("'set' is not an object") }
        var values: [(key: String, value: [UInt8]?)] = []
        var seen = Set<[UInt8]>()
        for (name, value) in LooseJSON.pairs(in: object) {
            guard let key = try? JSON.decode(String.self, from: object[name]) else {
                throw self.invalid("the key \(ExecLine.quoted(Array(object[name]))) has half of a surrogate pair")
            }
            guard seen.insert(Array(key.utf8)).inserted else {
                throw self.invalid("the key \(ExecLine.quoted(Array(key.utf8))) appears twice in 'set'")
            }
            values.append((key, Array(object[value])))
        }
        return values
    }

    private static func invalid(_ cause: String) -> TurnFailure {
        .invalidAnswer(cause, hint: "correct the worker; docs/reference/worker-protocol.md describes the frames")
    }
}
