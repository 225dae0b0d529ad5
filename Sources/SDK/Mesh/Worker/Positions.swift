internal import MeshAPI
internal import MeshRuns

/// The order of a run's outcomes, which the node decides, and of the chunks that the function has read between them.
struct Positions {
    struct Position: Comparable {
        var outcome: Int
        /// Above 0 for a chunk that follows the outcome.
        var chunk = 0

        static func < (left: Self, right: Self) -> Bool { (left.outcome, left.chunk) < (right.outcome, right.chunk) }
    }

    /// The chunks of one child.
    private struct Stream {
        var recorded: ArraySlice<(position: Position, data: ExactJSON)> = []
        var fresh: ArraySlice<ExactJSON> = []
        var taken = 0
    }

    private static let noteBytesMax = 256 << 10

    /// How many of the recorded notes have not arrived.
    private(set) var missingNotes: Int
    private let recordedCount: Int
    private var count: Int
    private var chunkCount = 0
    private var outcomes: [String: Int]
    private var streams: [String: Stream] = [:]
    /// The keys that a replay must ask for, and has not yet.
    private var unasked: Set<String>
    private var expected: ArraySlice<(position: Position, key: String)>
    /// The latest outcome that the function has seen.
    private var latest = (outcome: -1, key: "")
    private var note: (events: [ExactJSON], bytes: Int) = ([], 0)

    init(_ recorded: RecordedOrder) {
        self.recordedCount = recorded.ended.count
        self.count = recorded.ended.count
        self.missingNotes = recorded.notes
        self.outcomes = Dictionary(zip(recorded.ended, 0...)) { first, _ in first }
        self.unasked = recorded.exact ? Set(recorded.ended + recorded.open).subtracting(recorded.optional) : []
        self.expected = ArraySlice(recorded.ended.enumerated().map { (Position(outcome: $0), $1) })
    }

    // MARK: Outcomes

    func outcome(of key: String) -> Position? { self.outcomes[key].map { Position(outcome: $0) } }
    /// An earlier execution has come further than this one.
    var hasUnasked: Bool { !self.unasked.isEmpty }
    func isRecorded(_ position: Position?) -> Bool { position?.outcome ?? .max < self.recordedCount }

    /// The position of what a request sees next: a recorded chunk, or else its outcome.
    func next(of key: String) -> Position? { self.streams[key]?.recorded.first?.position ?? self.outcome(of: key) }

    /// The outcome comes after all others, unless it has a position.
    mutating func list(_ key: String) {
        guard self.outcomes[key] == nil else { return }
        self.outcomes[key] = self.count
        self.count += 1
    }

    mutating func withdraw(_ key: String) { self.outcomes[key] = nil }
    mutating func ask(_ key: String) { self.unasked.remove(key) }
    mutating func skip(_ scope: String) { self.unasked = self.unasked.filter { !$0.hasPrefix(scope) } }

    mutating func handOut(_ key: String) {
        if let outcome = self.outcomes[key], outcome > self.latest.outcome { self.latest = (outcome, key) }
    }

    /// The first recorded position that the function has yet to ask for.
    mutating func missing() -> (position: Position, key: String)? {
        while let first = self.expected.first, !self.unasked.contains(first.key) { self.expected.removeFirst() }
        return self.expected.first
    }

    // MARK: Chunks

    var isNoteFull: Bool { self.note.bytes > Self.noteBytesMax }

    mutating func takeNote() -> [ExactJSON] { exchange(&self.note, with: ([], 0)).events }

    mutating func read(note events: [ExactJSON]) {
        for event in events where event["kind"] == "chunk" {
            self.chunkCount += 1
            let key = event["key"]?.text ?? ""
            let position = Position(outcome: self.outcomes[event["after"]?.text ?? ""] ?? -1, chunk: self.chunkCount)
            if self.streams[key] == nil { self.expected.append((position, key)) }
            self.streams[key, default: Stream()].recorded.append((position, event["data"] ?? .null))
        }
        self.missingNotes -= 1
        if self.missingNotes == 0 { self.expected.sort { $0.position < $1.position } }
    }

    /// A child repeats its chunks after a crash, and the node repeats them in a replay.
    mutating func add(chunk: ExactJSON, at index: Int, of key: String) {
        guard index == self.streams[key].map({ $0.taken + $0.recorded.count + $0.fresh.count }) ?? 0 else { return }
        self.streams[key, default: Stream()].fresh.append(chunk)
    }

    /// A chunk that is not recorded goes into the next note.
    mutating func takeChunk(of key: String) -> (data: ExactJSON, index: Int)? {
        let recorded = self.streams[key]?.recorded.popFirst()?.data
        guard let index = self.streams[key]?.taken, let data = recorded ?? self.streams[key]?.fresh.popFirst() else {
            return nil
        }
        self.streams[key]?.taken += 1
        if recorded == nil {
            let event: ExactJSON = [
                "kind": "chunk", "key": .string(key), "after": .string(self.latest.key), "needs": [.string(key)],
                "data": data,
            ]
            self.note.events.append(event)
            self.note.bytes += JSON.encode(event).count
        }
        return (data, index)
    }

    mutating func closeStream(_ key: String) { self.streams[key] = nil }
}
