internal import DequeModule
public import MeshCore

/// What an idempotency key stands for.
public struct IdempotencyRecord: Hashable, Sendable {
    /// What the record of a slot has besides.
    struct Slot: Hashable, Sendable {
        static let byteCount = 8 + 16 + 8 + 1

        /// The highest number.
        var number: UInt64
        /// The fingerprint of that number's whole key and of its actor's path.
        var key: Fingerprint
        /// The log time from which a use moves the slot to a new page.
        var renewAt: UInt64
        /// The message has ended without an effect, so its number may come again.
        var isFree = false
    }

    public var body: Fingerprint
    public var id: MessageID
    /// Number of the page in which the key stands.
    public var page: UInt64
    /// Nil while the message waits.
    public var outcome: Outcome?
    var slot: Slot?
    /// The position at the end of the turn of a method.
    var position: EventPosition?

    public init(body: Fingerprint, id: MessageID, page: UInt64, outcome: Outcome? = nil) {
        self.body = body
        self.id = id
        self.page = page
        self.outcome = outcome
    }

    public func encoded() -> [UInt8] {
        var writer = WireWriter(capacity: self.slot == nil ? 64 : 128)
        writer.write(self.body)
        writer.write(self.id)
        writer.write(self.page)
        writer.write(self.outcome)
        if let slot = self.slot {
            writer.write(slot.number)
            writer.write(slot.key)
            writer.write(slot.renewAt)
            writer.write((slot.isFree ? 1 : 0) as UInt8)
        }
        self.position?.write(to: &writer)
        return writer.bytes
    }

    public init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self.body = try reader.fingerprint()
        self.id = try reader.messageID()
        self.page = try reader.read()
        self.outcome = try reader.optionalOutcome()
        if reader.remaining >= Slot.byteCount {
            self.slot = Slot(
                number: try reader.read(), key: try reader.fingerprint(), renewAt: try reader.read(),
                isFree: try reader.flag())
        }
        if reader.remaining == EventPosition.byteCount { self.position = try EventPosition.read(from: &reader) }
        try reader.end()
    }

    /// Nil while the message waits.
    var progress: EnqueueOutcome.Progress? { self.outcome.map { EnqueueOutcome.Progress($0, at: self.position) } }

    /// Whether a message that finds this record is no new one.
    func covers(_ slot: KeySlot?) -> Bool {
        guard let own = self.slot, let slot else { return true }
        return slot.number < own.number || slot.number == own.number && !own.isFree
    }

    /// The answer to a message that this record covers, if it is not the record's own message.
    func mismatch(key: Fingerprint?, body: Fingerprint) -> EnqueueOutcome? {
        if let slot = self.slot, slot.key != key { return .slotReused }
        return self.body == body ? nil : .conflict(with: self.id)
    }

    func isDueForRenewal(at logTime: UInt64) -> Bool { self.slot.map { $0.renewAt <= logTime } ?? false }
}

/// The keys that one entry brought. Pages are forgotten in the order of their numbers. No key is in two of them: it
/// leaves its page when it is free before its time, or when its slot is renewed.
struct IdempotencyPage: Hashable, Sendable {
    /// Log time.
    var expires: UInt64
    var keys: [Fingerprint]

    func encoded() -> [UInt8] {
        var writer = WireWriter()
        writer.write(self.expires)
        writer.write(UInt32(self.keys.count))
        for key in self.keys { writer.write(key) }
        return writer.bytes
    }
}

extension IdempotencyPage {
    init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self.expires = try reader.read()
        self.keys = []
        for _ in 0..<(try reader.read(UInt32.self)) { self.keys.append(try reader.fingerprint()) }
        try reader.end()
    }
}

/// The outcomes of the last messages, for who asks again because its answer was lost with a leader.
///
/// In memory only: what a replica knows here depends on when it was started, and nothing is decided by it.
struct RecentOutcomes: Sendable {
    private var outcomes: [MessageID: Outcome] = [:]
    private var order: Deque<(id: MessageID, byteCount: Int, at: UInt64, position: EventPosition?)> = []
    private var byteCount = 0
    let bytesMax: Int
    /// Log time, in milliseconds, after which few ask again. Older ones may take a quarter of the room only: a partition that was
    /// busy once would keep its memory for nothing.
    private static let youth: UInt64 = 10_000
    /// What one takes beside its text: its places in both collections, and an array.
    private static let overhead = 256

    init(bytesMax: Int) { self.bytesMax = bytesMax }

    subscript(id: MessageID) -> Outcome? { self.outcomes[id] }

    /// It searches, since only a repeated request asks.
    func position(of id: MessageID) -> EventPosition? { self.order.last { $0.id == id }?.position }

    mutating func insert(_ id: MessageID, _ outcome: Outcome, position: EventPosition? = nil, at time: UInt64) {
        let bytes = outcome.byteCount + Self.overhead
        guard bytes <= self.bytesMax / 4, self.outcomes.updateValue(outcome, forKey: id) == nil else { return }
        self.order.append((id, bytes, time, position))
        self.byteCount += bytes
        while let oldest = self.order.first, self.byteCount > self.room(for: oldest.at, at: time) {
            self.order.removeFirst()
            self.outcomes[oldest.id] = nil
            self.byteCount -= oldest.byteCount
        }
    }

    mutating func replace(_ id: MessageID, with outcome: Outcome) {
        if self.outcomes[id] != nil { self.outcomes[id] = outcome }
    }

    private func room(for born: UInt64, at time: UInt64) -> Int {
        time - born < Self.youth ? self.bytesMax : self.bytesMax / 4
    }
}

extension Outcome {
    fileprivate var byteCount: Int {
        switch self {
        case .reply(let body): body.count
        case .failed(let error): error.message.utf8.count + error.hint.utf8.count
        }
    }
}
