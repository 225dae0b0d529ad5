internal import MeshCore

/// The journal as it lies in a directory, checked: every record that a start needs is there.
///
/// A power cut tears the last record at most, for each is durable before the next is written. A record that is missing before
/// others is therefore damage.
struct FoundJournal: Sendable {
    private struct Record: Sendable {
        var slot: Int
        var offset: Int
        var header: RecordHeader
    }

    let directory: String
    private(set) var segments: [Journal.Segment] = []
    /// The number of the last record; 0 if there is none.
    private(set) var last: UInt64 = 0
    /// The number of the next one.
    private(set) var next: UInt64 = 1
    /// The first one that a start needs, by what the last one says.
    private(set) var needed: UInt64 = 1
    private var records: [Record] = []

    init(in directory: String) throws(StorageError) {
        self.directory = directory
        var begun: [(slot: Int, header: SegmentHeader)] = []
        for slot in try fileNames(in: directory).compactMap(JournalFormat.slot) {
            let path = JournalFormat.path(of: slot, in: directory)
            let beginning = try Self.read(path, JournalFormat.blockBytes)
            let header: SegmentHeader?
            do throws(WireError) { header = try SegmentHeader.read(beginning.raw) } catch {
                guard error.code == .unsupportedVersion else { throw Self.damage(directory, "the header of \(path)") }
                throw StorageError(
                    .newerFormat, operation: "read \(path)", detail: "a newer meshnode wrote it; use that one")
            }
            if let header { begun.append((slot, header)) }
            self.segments.append(Journal.Segment(slot: slot))
        }
        for (slot, header) in begun.sorted(by: { $0.header.first > $1.header.first }) {
            if let first = self.records.first?.header.number, first <= self.needed { break }
            try self.add(slot, header)
        }
        try self.check()
    }

    /// Adds the records of a segment, which come before those that are there already.
    private mutating func add(_ slot: Int, _ header: SegmentHeader) throws(StorageError) {
        let bytes = try Self.read(JournalFormat.path(of: slot, in: self.directory), .max)
        var found: [Record] = []
        var offset = JournalFormat.blockBytes
        while offset < bytes.count {
            let record = RecordHeader(reading: bytes.raw.extracting(offset..<bytes.count), life: header.life)
            if let record { found.append(Record(slot: slot, offset: offset, header: record)) }
            offset += record?.blocksBytes ?? JournalFormat.blockBytes
        }
        guard let last = found.last?.header else { return }
        if self.records.isEmpty { (self.last, self.needed) = (last.number, last.needed) }
        self.records = found + self.records
        for place in self.segments.indices where self.segments[place].slot == slot {
            self.segments[place].last = last.number
        }
    }

    private mutating func check() throws(StorageError) {
        self.records.removeAll { $0.header.number < self.needed }
        for (number, record) in zip(self.needed..., self.records) where record.header.number != number {
            throw Self.damage(self.directory, "record \(number) of its journal, which is not the last,")
        }
    }

    private static func damage(_ directory: String, _ what: String) -> StorageError {
        StorageError(
            .corrupt, operation: "open the database \(directory)",
            detail:
                "\(what) is corrupt or missing; restore the directory from a backup, or, if other members "
                + "have its data, rejoin with an empty directory")
    }

    /// Visits the changes of every record that a start needs, in order.
    func replay(_ visit: (_ number: UInt64, _ changes: RawSpan) throws(StorageError) -> Void) throws(StorageError) {
        var (slot, bytes): (Int?, [UInt8]) = (nil, [])
        for record in self.records {
            if record.slot != slot {
                bytes = try Self.read(JournalFormat.path(of: record.slot, in: self.directory), .max)
                slot = record.slot
            }
            let start = record.offset + RecordHeader.byteCount
            try visit(record.header.number, bytes.raw.extracting(start..<start + record.header.changesBytes))
        }
    }

    /// Tables have everything now. Those of states had records up to `known`, whose numbers shall not come again.
    mutating func finish(known: UInt64) {
        self.records = []
        self.next = max(self.last, known) + 1
    }

    /// The beginning of a file.
    private static func read(_ path: String, _ byteCount: Int) throws(StorageError) -> [UInt8] {
        try SmallFile.read(path, atMost: byteCount) ?? []
    }
}
