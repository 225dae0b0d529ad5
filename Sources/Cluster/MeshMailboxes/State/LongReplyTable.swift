internal import DequeModule
internal import MeshCore

/// The index of the replies that are too long for the records of their idempotency keys.
///
/// Such a record says that its reply was too large, and the reply is stored beside it. The oldest reply can therefore
/// give way to a new one without a read or a change of its record.
struct LongReplyTable: Sendable {
    struct Entry: Hashable, Sendable {
        var key: Fingerprint
        var byteCount: UInt32
    }

    /// Ordered by number, and so by age.
    private var entries: Deque<(number: UInt64, entry: Entry)> = []
    private var numbers: [Fingerprint: UInt64] = [:]
    private(set) var byteCount: UInt64 = 0

    /// It depends only on the stored entries, so a replica that has restarted chooses the same number.
    var nextNumber: UInt64 { (self.entries.last?.number ?? 0) + 1 }
    var oldestKey: Fingerprint? { self.entries.first?.entry.key }

    func contains(_ key: Fingerprint) -> Bool { !self.numbers.isEmpty && self.numbers[key] != nil }

    mutating func append(_ entry: Entry, as number: UInt64) {
        self.entries.append((number, entry))
        self.numbers[entry.key] = number
        self.byteCount += UInt64(entry.byteCount)
    }

    /// Returns the number of the key's entry, if it had one. Keys expire in order, so the entry is near the front.
    mutating func remove(_ key: Fingerprint) -> UInt64? {
        guard !self.numbers.isEmpty, let number = self.numbers.removeValue(forKey: key),
            let place = self.entries.firstIndex(where: { $0.number == number })
        else { return nil }
        self.byteCount -= UInt64(self.entries.remove(at: place).entry.byteCount)
        return number
    }
}

extension LongReplyTable.Entry {
    func encoded() -> [UInt8] {
        var writer = WireWriter(capacity: 20)
        writer.write(self.key)
        writer.write(self.byteCount)
        return writer.bytes
    }

    init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self.key = try reader.fingerprint()
        self.byteCount = try reader.read()
        try reader.end()
    }
}
