internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// The `answer` frame of an actor's turn.
struct WorkerAnswer {
    let turn: TurnAnswer
    /// The events, as the worker has listed them.
    let emits: [UInt8]?
    /// The runs to start, as the worker has listed them.
    let starts: [UInt8]?
    /// The writes to tables, as the worker has listed them.
    private let rows: [UInt8]?
    /// Deletions come first. A list, since a dictionary would take two spellings of `é` for one key.
    let changes: [(key: String, value: [UInt8]?)]
    /// The worker may send no message to a path below `/meshnode/`.
    let isRestricted: Bool
    /// The turn ends the actor's life.
    let destroys: Bool
    /// False if the worker says that no `migrate` has changed a key.
    let mayHaveConverted: Bool
    /// The worker's, if the answer starts runs.
    let key: WorkerKey?

    init(_ frame: ScannedFrame, to id: MessageID, retry: RetryPolicy? = nil) throws(TurnFailure) {
        guard frame.isValid else { throw .answerIsNotJSON }
        let pairs = frame.inner["answer"] ?? []
        var members: [String: Range<Int>] = [:]
        for (key, value) in pairs {
            members[String(decoding: frame.bytes[key].dropFirst().dropLast(), as: UTF8.self)] = value
        }
        guard members["id"] != nil else { throw Self.invalid("'answer' is not an object with the message's 'id'") }
        guard members.count == pairs.count else { throw .answerIsNotJSON }
        self.turn = try ExecLine.answer(in: frame.bytes, members: members, to: id.description, retry: retry).turn
        self.emits = members["emit"].map { Array(frame.bytes[$0]) }
        self.starts = members["start"].flatMap {
            frame.bytes[$0].first == UInt8(ascii: "n") ? nil : Array(frame.bytes[$0])
        }
        self.rows = members["rows"].flatMap {
            frame.bytes[$0].first == UInt8(ascii: "n") ? nil : Array(frame.bytes[$0])
        }
        self.changes = try Self.deletions(frame["delete"]) + Self.values(in: frame)
        let destroy = members["destroy"].map { String(decoding: frame.bytes[$0], as: UTF8.self) } ?? "false"
        guard ["true", "false", "null"].contains(destroy) else { throw Self.invalid("'destroy' is not true or false") }
        self.destroys = destroy == "true"
        self.mayHaveConverted = frame["converted"]?.elementsEqual("false".utf8) != true
        self.isRestricted = frame.members["restricted"] != nil
        let key = self.starts == nil ? nil : frame["caller"]
        self.key = key.flatMap { try? JSON.decode(WorkerKey.self, from: $0) }
    }

    func rowChanges(in code: ActorCode?) throws(TurnFailure) -> [StateChange] {
        guard let rows = self.rows else { return [] }
        do { return try RowWrite.list(rows, of: "'rows'", in: code).map(\.change) } catch {
            throw Self.invalid(error.description)
        }
    }

    private static func deletions(_ list: ArraySlice<UInt8>?) throws(TurnFailure) -> [(key: String, value: [UInt8]?)] {
        guard let list, !list.elementsEqual("[]".utf8) else { return [] }
        guard let keys = try? JSON.decode([String].self, from: list) else {
            throw self.invalid("'delete' is not a list of Unicode strings")
        }
        return keys.map { ($0, nil) }
    }

    /// The values are kept as the worker wrote them.
    private static func values(in frame: ScannedFrame) throws(TurnFailure) -> [(key: String, value: [UInt8]?)] {
        guard frame["set"] != nil else { return [] }
        guard let pairs = frame.inner["set"] else { throw self.invalid("'set' is not an object") }
        var values: [(key: String, value: [UInt8]?)] = []
        var seen = Set<[UInt8]>()
        for (name, value) in pairs {
            let text = frame.bytes[name]
            let key =
                text.contains(UInt8(ascii: "\\"))
                ? try? JSON.decode(String.self, from: text)
                : String(decoding: text.dropFirst().dropLast(), as: UTF8.self)
            guard let key else {
                throw self.invalid("the key \(ExecLine.quoted(Array(text))) has half of a surrogate pair")
            }
            guard seen.insert(Array(key.utf8)).inserted else {
                throw self.invalid("the key \(ExecLine.quoted(Array(key.utf8))) appears twice in 'set'")
            }
            values.append((key, Array(frame.bytes[value])))
        }
        return values
    }

    private static func invalid(_ cause: String) -> TurnFailure {
        .invalidAnswer(cause, hint: "correct the worker; docs/reference/worker-protocol.md describes the frames")
    }
}
