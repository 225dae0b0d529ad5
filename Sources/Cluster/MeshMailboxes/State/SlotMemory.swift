internal import MeshCore

/// What a replica knows of the records of slots without reading its disk.
///
/// It only stands in for the disk, so it may differ between replicas. It has the records that were written lately, and a
/// Bloom filter of all slots that have one.
struct SlotMemory: Sendable {
    /// Log time, in milliseconds. A record that is not written again stays for one or two such periods.
    private static let period: UInt64 = 300_000
    /// What a record takes beside its bytes: its place in a dictionary, and an array.
    private static let overhead = 80

    private let bytesMax: Int
    private var records: (young: [Fingerprint: [UInt8]], old: [Fingerprint: [UInt8]]) = ([:], [:])
    private var youngBytes = 0
    private var youngSince: UInt64 = 0

    /// The slots in the pages of keys from `filterPage` on.
    private var youngFilter = Filter()
    /// The slots in earlier pages. Nil if those were written before this replica started.
    private var oldFilter: Filter? = Filter()
    private var filterPage: UInt64 = 0

    init(bytesMax: Int) { self.bytesMax = bytesMax }

    /// The replica starts from a disk that has slots in the pages before this one.
    mutating func resume(atPage page: UInt64) { (self.filterPage, self.oldFilter) = (page, nil) }

    /// The record as it is stored, if it is in memory.
    subscript(key: Fingerprint) -> [UInt8]? { self.records.young[key] ?? self.records.old[key] }

    /// Whether the slot certainly has no record.
    func isUnused(_ key: Fingerprint) -> Bool {
        !self.youngFilter.mayContain(key) && self.oldFilter?.mayContain(key) == false
    }

    /// The slot's key enters the newest page.
    mutating func listed(_ key: Fingerprint) { self.youngFilter.insert(key) }

    mutating func wrote(_ record: [UInt8], under key: Fingerprint) {
        self.forget(key)
        self.records.young[key] = record
        self.youngBytes += record.count + Self.overhead
        if self.youngBytes > self.bytesMax / 2 { self.ageRecords() }
    }

    mutating func forget(_ key: Fingerprint) {
        if let record = self.records.young.removeValue(forKey: key) { self.youngBytes -= record.count + Self.overhead }
        if !self.records.old.isEmpty { self.records.old[key] = nil }
    }

    /// Drops what is old. It is called between entries, when no page is open.
    mutating func age(by totals: PartitionTotals) {
        if totals.logTime >= self.youngSince + Self.period {
            self.youngSince = totals.logTime
            self.ageRecords()
        }
        guard totals.firstKeyPage >= self.filterPage else { return }
        (self.oldFilter, self.youngFilter, self.filterPage) = (self.youngFilter, Filter(), totals.nextKeyPage)
    }

    private mutating func ageRecords() { (self.records, self.youngBytes) = (([:], self.records.young), 0) }

    /// With 4,000 slots, it takes one in 200 others for one of them.
    private struct Filter: Sendable {
        /// Empty, or one bit for each `UInt16`.
        private var words: [UInt64] = []

        func mayContain(_ key: Fingerprint) -> Bool {
            !self.words.isEmpty && Self.bits(of: key).allSatisfy { self.words[$0 / 64] & (1 << ($0 % 64)) != 0 }
        }

        mutating func insert(_ key: Fingerprint) {
            if self.words.isEmpty { self.words = Array(repeating: 0, count: (1 << 16) / 64) }
            for bit in Self.bits(of: key) { self.words[bit / 64] |= 1 << (bit % 64) }
        }

        private static func bits(of key: Fingerprint) -> some Sequence<Int> {
            (0..<3).lazy.map { Int(UInt16(truncatingIfNeeded: key.low >> (16 * $0))) }
        }
    }
}
