internal import DequeModule
internal import MeshCore
internal import MeshRaft

/// The latest records of the journal, as long as entries of logs in them may be asked for and are in no table.
///
/// Under load most entries are dropped before anybody reads them from the disk. Those never come to a table, where each would be
/// sorted, written to a file and merged.
struct RecentRecords {
    private struct Record {
        var changes: [UInt8] = []
        /// Entries that are neither dropped nor in a table.
        var entries = 0
        /// Where the journal was before it.
        var begin = 0
    }

    /// The last is being gathered.
    private var records: Deque<Record> = [Record()]
    /// Number of the first of `records`.
    private(set) var oldest: UInt64
    private var end = 0

    /// - Parameter number: of the last record of the journal.
    init(after number: UInt64) { self.oldest = number + 1 }

    /// Number of the record that is being gathered.
    private var gathered: UInt64 { self.oldest + UInt64(self.records.count) - 1 }

    /// An entry is in the record that is being gathered. Returns the record's number.
    mutating func add() -> UInt64 {
        self.records[self.records.count - 1].entries += 1
        return self.gathered
    }

    /// The record that was being gathered is in the journal.
    ///
    /// - Parameter end: bytes that have ever been written to the journal.
    mutating func end(_ changes: [UInt8], at end: Int) {
        let last = self.records.count - 1
        self.records[last].begin = self.end
        self.end = end
        // Not the buffer itself, which has room for more and is filled again.
        if self.records[last].entries > 0 { self.records[last].changes = [UInt8](copying: changes.raw) }
        self.records.append(Record())
        self.removeEmpty()
    }

    /// An entry was dropped, truncated, or brought to a table.
    mutating func remove(from record: UInt64) {
        let place = Int(record - self.oldest)
        self.records[place].entries -= 1
        guard self.records[place].entries == 0 else { return }
        self.records[place].changes = []
        self.removeEmpty()
    }

    private mutating func removeEmpty() {
        while self.records.count > 1, self.records[0].entries == 0 {
            self.records.removeFirst()
            self.oldest += 1
        }
    }

    /// The size of the records that still have an entry.
    var byteCount: Int { self.records.reduce(0) { $0 + $1.changes.count } }

    func changes(of record: UInt64) -> [UInt8] { self.records[Int(record - self.oldest)].changes }

    /// Whether the journal has got `bytes` or more with the oldest record and since.
    func reachesBack(by bytes: Int) -> Bool { self.records.count > 1 && self.end - self.records[0].begin >= bytes }

    /// The oldest record: its entries are to come to a table now.
    mutating func takeOldest() -> (number: UInt64, changes: [UInt8]) {
        let taken = (self.oldest, self.records.removeFirst().changes)
        self.oldest += 1
        self.removeEmpty()
        return taken
    }
}

/// Where entries are that somebody asks for: in the table, unless `recent` has them, the first and what follows it.
struct EntrySource: Sendable {
    var request: LoadRequest
    /// Records, and where the entries' values lie in them.
    var recent: [(changes: [UInt8], value: Range<Int>)]?
}

/// An entry that is in a recent record, and in no table.
struct RecentEntry: Sendable {
    var place: ChainedPosition
    /// Number of the record.
    var record: UInt64
    /// Where its value lies among the record's changes.
    var value: Range<Int>
}
