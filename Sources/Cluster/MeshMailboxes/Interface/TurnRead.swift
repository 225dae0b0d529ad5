public import MeshCore
public import MeshRaft

/// What a running turn reads of its actor's stored data. The leader answers once all earlier turns are applied.
public struct TurnRead: Hashable, Sendable {
    /// The keys are those within the table, or within the actor's timers.
    public enum Subject: Hashable, Sendable {
        case row(table: String, key: [UInt8])
        case rows(table: String, KeyRange, limit: Int)
        case timers(KeyRange)
    }

    /// The answer to a read.
    public struct Page: Hashable, Sendable {
        /// It ends with the entry that reaches this size, so that it fits into a frame.
        static let bytesMax = 512 << 10
        static let countMax = 4_096

        public var number: UInt64
        public var entries: [StorageEntry]
        /// It has ended at one of its own limits, so the range may have further entries.
        public var isCut: Bool

        public init(number: UInt64, entries: [StorageEntry], isCut: Bool) {
            self.number = number
            self.entries = entries
            self.isCut = isCut
        }
    }

    /// How many reads of one turn may wait for their answer.
    public static let openMax = 64

    /// It is unique within the activation.
    public var number: UInt64
    public var subject: Subject

    public init(number: UInt64, _ subject: Subject) {
        self.number = number
        self.subject = subject
    }
}

extension WireWriter {
    mutating func write(_ read: TurnRead) {
        self.write(read.number)
        switch read.subject {
        case .row(let table, let key):
            self.write(1 as UInt8)
            self.write(shortText: table)
            self.write(bytes: key)
        case .rows(let table, let range, let limit):
            self.write(2 as UInt8)
            self.write(shortText: table)
            self.write(range)
            self.write(UInt32(clamping: limit))
        case .timers(let range):
            self.write(3 as UInt8)
            self.write(range)
        }
    }

    mutating func write(_ page: TurnRead.Page) {
        self.write(page.number)
        self.write((page.isCut ? 1 : 0) as UInt8)
        self.write(entries: page.entries)
    }

    mutating func write(entries: [StorageEntry]) {
        self.write(UInt16(entries.count))
        for entry in entries {
            self.write(bytes: entry.key)
            self.write(bytes: entry.value)
        }
    }

    private mutating func write(_ range: KeyRange) {
        self.write(bytes: range.start)
        self.write(bytes: range.end)
        self.write((range.isReversed ? 1 : 0) as UInt8)
    }
}

extension WireReader {
    mutating func turnRead() throws(WireError) -> TurnRead {
        let number = try self.read(UInt64.self)
        let start = self.offset
        switch try self.read(UInt8.self) {
        case 1:
            let table = try self.shortText()
            return TurnRead(number: number, .row(table: table, key: try self.bytes(limit: StateChange.keyBytesMax)))
        case 2:
            let (table, range) = (try self.shortText(), try self.keyRange())
            return TurnRead(number: number, .rows(table: table, range, limit: Int(try self.read(UInt32.self))))
        case 3: return TurnRead(number: number, .timers(try self.keyRange()))
        default: throw WireError(.unknownKind, at: start)
        }
    }

    mutating func page() throws(WireError) -> TurnRead.Page {
        let (number, isCut) = (try self.read(UInt64.self), try self.flag())
        // The record of a timer is a little larger than a value.
        let entries = try self.entries(countMax: TurnRead.Page.countMax, valueBytesMax: PeerFrame.bytesMax)
        return TurnRead.Page(number: number, entries: entries, isCut: isCut)
    }

    mutating func entries(countMax: Int, valueBytesMax: Int) throws(WireError) -> [StorageEntry] {
        var entries: [StorageEntry] = []
        for _ in 0..<(try self.count(limit: countMax)) {
            entries.append(
                StorageEntry(
                    key: try self.bytes(limit: StateChange.keyBytesMax), value: try self.bytes(limit: valueBytesMax)))
        }
        return entries
    }

    private mutating func keyRange() throws(WireError) -> KeyRange {
        KeyRange(
            from: try self.bytes(limit: StateChange.keyBytesMax),
            before: try self.bytes(limit: StateChange.keyBytesMax),
            isReversed: try self.flag())
    }
}
