public import MeshCore

/// What a turn has emitted for the actor's listeners.
public struct ActorEvent: Hashable, Sendable {
    /// An object with `name` and `data`, on one line.
    public var json: [UInt8]
    /// It has a number and a row. Any other event may be lost.
    public var isKept: Bool

    public init(json: [UInt8], isKept: Bool) {
        self.json = json
        self.isKept = isKept
    }
}

/// Consecutive events of one actor. Without events, it only says how far the actor has come.
public struct EventBatch: Hashable, Sendable {
    public var events: [ActorEvent]
    /// The position after the last of them.
    public var end: EventPosition

    public init(_ events: [ActorEvent] = [], end: EventPosition) {
        self.events = events
        self.end = end
    }

    /// The number of kept events before the first of them.
    var start: UInt64 { self.end.number - self.keptCount }
    var byteCount: Int { self.events.reduce(64) { $0 + $1.json.count + 48 } }
    private var keptCount: UInt64 { UInt64(self.events.count(where: \.isKept)) }

    func write(to writer: inout WireWriter) {
        self.end.write(to: &writer)
        writer.write(UInt16(self.events.count))
        for event in self.events {
            writer.write((event.isKept ? 1 : 0) as UInt8)
            writer.write(bytes: event.json)
        }
    }

    static func read(from reader: inout WireReader) throws(WireError) -> EventBatch {
        var batch = EventBatch(end: try EventPosition.read(from: &reader))
        for _ in 0..<(try reader.count(limit: Turn.changesMax)) {
            let isKept = try reader.flag()
            batch.events.append(ActorEvent(json: try reader.bytes(limit: StateChange.valueBytesMax), isKept: isKept))
        }
        guard batch.keptCount <= batch.end.number else { throw WireError(.invalidValue, at: reader.offset) }
        return batch
    }
}

/// What a partition's leader tells a node that follows one of its actors. It may be lost.
public enum EventNews: Hashable, Sendable {
    case batch(EventBatch)
    /// The leader does not have the node's registration, so the node may have missed something and must read again.
    case unregistered

    public typealias List = [(path: ActorPath, news: EventNews)]

    public static func encode(_ list: List) -> [UInt8] {
        var writer = WireWriter()
        for (path, news) in list {
            writer.write(path)
            writer.write((news == .unregistered ? 0 : 1) as UInt8)
            if case .batch(let batch) = news { batch.write(to: &writer) }
        }
        return writer.bytes
    }

    public static func decode(_ bytes: [UInt8]) throws(WireError) -> List {
        var reader = WireReader(bytes.raw)
        var list: List = []
        while !reader.isAtEnd {
            let path = try reader.actorPath()
            list.append((path, try reader.flag() ? .batch(try EventBatch.read(from: &reader)) : .unregistered))
        }
        return list
    }
}

// An event travels as a marked change of its turn. The key of a kept one ends with the number of events to keep.
extension StateChange {
    public static let keptEventsDefault: UInt32 = 1_000
    public static let keptEventsRange: ClosedRange<UInt32> = 1...100_000

    /// An actor's own keys are UTF-8, which never has this byte.
    private static let eventMark: UInt8 = 0xFC

    /// It waits for the version gate.
    public init(_ event: ActorEvent, keeping count: UInt32) {
        var key = WireWriter([Self.eventMark, event.isKept ? 1 : 0])
        if event.isKept { key.write(count) }
        self.init(key: key.bytes, value: event.json)
    }

    var emitsEvent: Bool { self.key.first == Self.eventMark }
    /// Such a change never enters the log.
    var emitsUnkeptEvent: Bool { self.emitsEvent && self.keptEventsMax == nil }

    /// Nil unless it emits a kept event.
    var keptEventsMax: UInt64? {
        guard self.emitsEvent, self.key.count == 6 else { return nil }
        return self.key.dropFirst(2).reduce(0) { $0 << 8 | UInt64($1) }
    }
}

extension [StateChange] {
    var emittedEvents: [ActorEvent] {
        self.compactMap { $0.emitsEvent ? ActorEvent(json: $0.value ?? [], isKept: !$0.emitsUnkeptEvent) : nil }
    }
}
