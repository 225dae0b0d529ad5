internal import Glibc
internal import MeshCore
internal import MeshRaft

/// Changes of tables in their order, as the bytes that the journal keeps of them.
///
///     put      0 u8, table u8, key bytes32, value bytes32
///     delete   1 u8, table u8, key bytes32
///     range    2 u8, table u8, first key bytes32, first key after it bytes32
struct Changes: Sendable {
    /// Raw values are on disk.
    enum Kind: UInt8 {
        case put = 0
        case delete = 1
        case deleteRange = 2
    }

    /// After a flood its memory is given back.
    private static let keptBytesMax = 1 << 20

    private var writer = WireWriter()
    /// Whether any of them is about a state.
    private(set) var isAboutStates = false
    /// Whether there is anything but new entries of logs, which tables need not have.
    private(set) var isForTables = false

    var bytes: [UInt8] { self.writer.bytes }
    var byteCount: Int { self.writer.count }
    var isEmpty: Bool { self.writer.count == 0 }

    mutating func put(_ family: Family, _ key: [UInt8], _ value: [UInt8]) {
        self.begin(.put, family)
        self.writer.write(bytes: key)
        self.writer.write(bytes: value)
    }

    /// An entry of a log. Returns its chain, and where its value lies among the changes.
    mutating func put(_ entry: LogEntry, of group: GroupID, after previous: UInt64) -> (
        chain: UInt64, value: Range<Int>
    ) {
        self.writer.write(Kind.put.rawValue)
        self.writer.write(Family.groupLog.rawValue)
        self.writer.write(bytes: GroupKeys.entry(group, entry.index))
        self.writer.write(UInt32(LogRecord.headerBytes + entry.payload.count))
        let start = self.writer.count
        let chain = LogRecord.write(entry, of: group, after: previous, to: &self.writer)
        return (chain, start..<self.writer.count)
    }

    mutating func delete(_ family: Family, _ key: [UInt8]) {
        self.begin(.delete, family)
        self.writer.write(bytes: key)
    }

    /// All keys from `first` up to, not including, `end`.
    mutating func delete(_ family: Family, from first: [UInt8], to end: [UInt8]) {
        self.begin(.deleteRange, family)
        self.writer.write(bytes: first)
        self.writer.write(bytes: end)
    }

    mutating func add(_ batch: StorageBatch) {
        for change in batch.changes {
            switch change {
            case .put(let key, let value): self.put(.node, key, value)
            case .delete(let key): self.delete(.node, key)
            }
        }
    }

    mutating func clear() {
        if self.writer.count > Self.keptBytesMax {
            self.writer = WireWriter()
        } else {
            self.writer.bytes.removeAll(keepingCapacity: true)
        }
        self.isAboutStates = false
        self.isForTables = false
    }

    private mutating func begin(_ kind: Kind, _ family: Family) {
        self.writer.write(kind.rawValue)
        self.writer.write(family.rawValue)
        self.isForTables = true
        if family == .groupState { self.isAboutStates = true }
    }
}

extension Changes {
    /// Where a change lies among the bytes.
    struct Place {
        var kind: Changes.Kind
        var family: Family
        var key: Range<Int>
        /// The value, or the end of a range.
        var rest: Range<Int>

        init(_ reader: inout WireReader) throws(WireError) {
            let start = reader.offset
            guard let kind = Changes.Kind(rawValue: try reader.read()), let family = Family(rawValue: try reader.read())
            else { throw WireError(.unknownKind, at: start) }
            self.kind = kind
            self.family = family
            self.key = try Self.bytes(&reader)
            self.rest = kind == .delete ? self.key.upperBound..<self.key.upperBound : try Self.bytes(&reader)
        }

        private static func bytes(_ reader: inout WireReader) throws(WireError) -> Range<Int> {
            let count = Int(try reader.read(UInt32.self))
            let start = reader.offset
            _ = try reader.span(count)
            return start..<start + count
        }

        /// Whether the first key comes before the second; nil if they are the same.
        static func isOrdered(_ first: Place, _ second: Place, in bytes: UnsafePointer<CChar>) -> Bool? {
            guard first.family == second.family else { return first.family.rawValue < second.family.rawValue }
            let one = first.key
            let other = second.key
            let order = unsafe memcmp(bytes + one.lowerBound, bytes + other.lowerBound, min(one.count, other.count))
            if order != 0 { return order < 0 }
            return one.count == other.count ? nil : one.count < other.count
        }
    }
}
