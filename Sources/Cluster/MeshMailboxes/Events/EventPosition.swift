public import MeshCore
public import MeshRaft

/// A point in the events of one actor. Clients get it as an opaque text.
public struct EventPosition: Hashable, Sendable {
    /// Stands for the partition's incarnation. A restore or a forced recovery changes it, and may reuse all numbers.
    public var history: UInt32
    /// The place in the log at which the actor's life began. Without a life, it is a place at which the actor had none.
    public var place: UInt64
    /// The number of kept events that the life has had.
    public var number: UInt64

    static let byteCount = 4 + 8 + 8

    public init(history: UInt32, place: UInt64, number: UInt64) {
        self.history = history
        self.place = place
        self.number = number
    }

    /// The position of an actor whose record has this life after a command of the log.
    public init(
        of life: ActorRecord.Life?, in incarnation: GroupIncarnation, at index: LogIndex, command: UInt16 = .max
    ) {
        self.history = UInt32(truncatingIfNeeded: incarnation.id) ^ incarnation.counter
        self.place = (life?.id.index ?? index) << 16 | UInt64(life?.id.command ?? command)
        self.number = life?.lastEvent ?? 0
    }

    /// The position after another event of the same life.
    public func at(_ number: UInt64) -> EventPosition {
        EventPosition(history: self.history, place: self.place, number: number)
    }

    func hasLife(of other: EventPosition) -> Bool { self.history == other.history && self.place == other.place }

    func write(to writer: inout WireWriter) {
        writer.write(self.history)
        writer.write(self.place)
        writer.write(self.number)
    }

    static func read(from reader: inout WireReader) throws(WireError) -> EventPosition {
        EventPosition(history: try reader.read(), place: try reader.read(), number: try reader.read())
    }
}

// The text has four hexadecimal fields. The last is a checksum that covers the path, so it fits only one actor.
extension EventPosition {
    public func text(for path: ActorPath) -> String {
        let sum = sipHash24(path.description.utf8, key: (self.place, self.number ^ UInt64(self.history) << 32))
        var bytes: [UInt8] = []
        bytes.reserveCapacity(56)
        func append(_ field: UInt64) {
            if !bytes.isEmpty { bytes.append(UInt8(ascii: "-")) }
            for shift in stride(from: max(0, 63 - field.leadingZeroBitCount) / 4 * 4, through: 0, by: -4) {
                let digit = UInt8(field >> UInt64(shift) & 15)
                bytes.append(digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10)
            }
        }
        append(UInt64(self.history))
        append(self.place)
        append(self.number)
        append(sum >> 40)
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Nil unless `text(for:)` has written it for this path.
    public init?(_ text: String, of path: ActorPath) {
        let fields = text.split(separator: "-", maxSplits: 3).compactMap { UInt64($0, radix: 16) }
        guard fields.count == 4 else { return nil }
        self.init(history: UInt32(truncatingIfNeeded: fields[0]), place: fields[1], number: fields[2])
        guard self.text(for: path) == text else { return nil }
    }
}
