internal import DequeModule
public import MeshCore

/// A message that was given up, and why. Its body, an `Envelope`, lies apart, so that a list of them costs little.
public struct DeadLetterRecord: Hashable, Sendable {
    /// Letters of one quota never evict those of another. New letters are `kept`; the others come from older releases.
    public enum Quota: UInt8, Sendable, CaseIterable {
        case standard = 0
        /// The handler answered with an error that no retry rule matched, and no sender waited for it. A handler can
        /// make these as fast as it gets messages.
        case unheardErrors = 1
        /// These are never evicted. While the quota is full, the leader buries no more.
        case kept = 2
    }

    /// A callback that stays open for a replay of the letter.
    struct HeldCallback: Hashable, Sendable {
        var path: ActorPath
        var life: ActorLife
    }

    public var path: ActorPath
    public var id: MessageID
    public var sender: String
    public var reason: String
    /// How often it was tried, all in vain.
    public var failures: UInt16
    /// When it was given up, by the leader's clock, in milliseconds since 1970.
    public var wallClock: UInt64
    /// The size of the encoded envelope.
    public var byteCount: UInt64
    public var quota: Quota
    /// Only a `kept` letter has one. Its life exists only past the version gate.
    var heldCallback: HeldCallback?

    public init(
        path: ActorPath, id: MessageID, sender: String, reason: String, failures: UInt16, wallClock: UInt64,
        byteCount: UInt64, quota: Quota = .standard
    ) {
        self.path = path
        self.id = id
        self.sender = sender
        self.reason = reason
        self.failures = failures
        self.wallClock = wallClock
        self.byteCount = byteCount
        self.quota = quota
    }

    public func encoded() -> [UInt8] {
        var writer = WireWriter()
        writer.write(self.path)
        writer.write(self.id)
        writer.write(text: self.sender)
        writer.write(text: self.reason)
        writer.write(self.failures)
        writer.write(self.wallClock)
        writer.write(self.byteCount)
        if self.quota != .standard { writer.write(self.quota.rawValue) }
        if let held = self.heldCallback {
            writer.write(held.path)
            held.life.write(to: &writer)
        }
        return writer.bytes
    }

    public init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self.path = try reader.actorPath()
        self.id = try reader.messageID()
        self.sender = try reader.text(limit: Message.senderBytesMax)
        self.reason = try reader.text(limit: Failure.reasonBytesMax)
        self.failures = try reader.read()
        self.wallClock = try reader.read()
        self.byteCount = try reader.read()
        self.quota = .standard
        if reader.remaining > 0 {
            guard let quota = Quota(rawValue: try reader.read()), quota != .standard else {
                throw WireError(.invalidValue, at: bytes.count - 1)
            }
            self.quota = quota
        }
        if reader.remaining > 0 {
            self.heldCallback = HeldCallback(path: try reader.actorPath(), life: try ActorLife.read(from: &reader))
        }
        try reader.end()
    }
}

/// The index of a partition's dead letters.
struct DeadLetterTable: Sendable {
    struct Entry: Sendable {
        var number: UInt64
        var path: ActorPath
        var byteCount: UInt64
        var quota: DeadLetterRecord.Quota
        var heldCallback: DeadLetterRecord.HeldCallback?
    }

    private struct Usage: Sendable {
        var count = 0
        var byteCount: UInt64 = 0
    }

    /// By number.
    private var entries: Deque<Entry> = []
    private var usage: [DeadLetterRecord.Quota: Usage] = [:]

    var count: Int { self.entries.count }
    var byteCount: UInt64 { self.usage.values.reduce(0) { $0 + $1.byteCount } }

    private subscript(quota: DeadLetterRecord.Quota) -> Usage {
        get { self.usage[quota] ?? Usage() }
        set { self.usage[quota] = newValue }
    }

    /// Whether an actor may add a kept letter.
    ///
    /// One broken class must not pause all others. So in a full quota, the paths with another first segment may still
    /// have a tenth of it, until it is exceeded four times.
    func hasRoomToKeep(for path: ActorPath, by rules: PartitionRules) -> Bool {
        func isBelow(_ usage: Usage, tenths: Int) -> Bool {
            usage.count * 10 < rules.deadLettersMax * tenths
                && usage.byteCount * 10 < rules.deadLetterBytesMax * UInt64(tenths)
        }
        if isBelow(self[.kept], tenths: 10) { return true }
        guard isBelow(self[.kept], tenths: 40) else { return false }
        let prefix = path.description.utf8.dropFirst().prefix { $0 != UInt8(ascii: "/") }
        let alike = self.entries.filter { entry in
            entry.quota == .kept
                && entry.path.description.utf8.dropFirst().prefix { $0 != UInt8(ascii: "/") }.elementsEqual(prefix)
        }
        return isBelow(Usage(count: alike.count, byteCount: alike.reduce(0) { $0 + $1.byteCount }), tenths: 1)
    }

    mutating func append(_ record: DeadLetterRecord, as number: UInt64) {
        let entry = Entry(
            number: number, path: record.path, byteCount: record.byteCount, quota: record.quota,
            heldCallback: record.heldCallback)
        precondition(
            self.entries.last.map { $0.number < entry.number } ?? true, "dead letter \(entry.number) is not new")
        self.entries.append(entry)
        self[entry.quota].count += 1
        self[entry.quota].byteCount += entry.byteCount
    }

    /// Removes the oldest letter of a quota that is exceeded, and returns its number.
    mutating func popOverflow(of quota: DeadLetterRecord.Quota, countMax: Int, bytesMax: UInt64) -> UInt64? {
        let usage = self[quota]
        guard quota != .kept, usage.count > 1, usage.count > countMax || usage.byteCount > bytesMax,
            let oldest = self.entries.first(where: { $0.quota == quota })
        else { return nil }
        _ = self.remove(oldest.number)
        return oldest.number
    }

    func numbers(after number: UInt64?, prefix: String, limit: Int) -> [UInt64] {
        var found: [UInt64] = []
        for entry in self.entries where entry.number > number ?? 0 || number == nil {
            guard found.count < limit else { break }
            if entry.path.description.hasPrefix(prefix) { found.append(entry.number) }
        }
        return found
    }

    func find(_ number: UInt64) -> Entry? { self.place(of: number).map { self.entries[$0] } }

    /// False if there is none.
    mutating func remove(_ number: UInt64) -> Bool {
        guard let place = self.place(of: number) else { return false }
        let entry = self.entries.remove(at: place)
        self[entry.quota].count -= 1
        self[entry.quota].byteCount -= entry.byteCount
        return true
    }

    private func place(of number: UInt64) -> Int? {
        var (low, high) = (0, self.entries.count)
        while low < high {
            let middle = (low + high) / 2
            if self.entries[middle].number < number { low = middle + 1 } else { high = middle }
        }
        return low < self.entries.count && self.entries[low].number == number ? low : nil
    }
}
