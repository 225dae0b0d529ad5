public import MeshCore

/// How a partition lies in storage, under the keys of its group.
///
/// The first byte says what it is. A path has no zero byte, so `path 0 rest` keeps what belongs to one actor together, and
/// that of `/a` apart from that of `/ab`; numbers are big-endian, so iteration is in order.
public enum PartitionKeys {
    /// Raw values are bytes on disk.
    public enum Kind: UInt8, Sendable, CaseIterable {
        /// Sums and counters of the whole partition; there is one such record.
        case totals = 0x63  // c
        /// An actor with waiting messages. These are in memory: a new leader must know them all.
        case busyActor = 0x41  // A
        /// Any other actor.
        case idleActor = 0x61  // a
        case message = 0x6d  // m
        case value = 0x73  // s
        /// A key of the partition itself; see `StateChange.init(partitionKey:value:)`.
        case shared = 0x70  // p
        /// A row of an actor's table.
        case row = 0x77  // w
        /// The place in the log at which the life of an actor last ended.
        case lastEnd = 0x45  // E
        case timer = 0x74  // t
        /// Timers again, in the order in which they are due.
        case due = 0x64  // d
        case idempotencyKey = 0x6b  // k
        /// Idempotency keys in the order in which they are forgotten, a page for each entry that brought some.
        case keyPage = 0x78  // x
        /// A reply that is too long for the record of its idempotency key.
        case longReply = 0x72  // r
        /// The keys and sizes of long replies, oldest first.
        case longReplyIndex = 0x52  // R
        case session = 0x53  // S
        case outbox = 0x6f  // o
        /// The numbers of the outbox to one partition.
        case outboxStream = 0x6e  // n
        case inboxStream = 0x69  // i
        case deadLetter = 0x44  // D
        case deadLetterBody = 0x42  // B
        /// See `LifeFlags`.
        case lifeFlag = 0x4c  // L
        /// An actor's ended lives, and the pieces of its migrations.
        case aside = 0x4d  // M
        /// The actor of an idempotency key, if that actor belongs to an end user.
        case replyOwner = 0x4e  // N
    }

    public static let totals: [UInt8] = [Kind.totals.rawValue]

    public static func actor(_ path: ActorPath, isBusy: Bool) -> [UInt8] {
        let text = path.description.utf8
        var writer = WireWriter(capacity: 1 + text.count)
        writer.write((isBusy ? Kind.busyActor : .idleActor).rawValue)
        writer.bytes.append(contentsOf: text)
        return writer.bytes
    }

    /// Actors without waiting messages whose path begins with this text.
    public static func actorsAtRest(_ prefix: String) -> [UInt8] { [Kind.idleActor.rawValue] + prefix.utf8 }

    /// Actors with waiting messages whose path begins with this text.
    public static func busyActors(_ prefix: String) -> [UInt8] { [Kind.busyActor.rawValue] + prefix.utf8 }

    public static func messages(of path: ActorPath) -> [UInt8] { self.prefix(.message, path) }

    public static func message(_ path: ActorPath, _ offset: MailboxOffset) -> [UInt8] {
        var writer = WireWriter(self.prefix(.message, path))
        writer.write(offset.rawValue)
        return writer.bytes
    }

    public static func values(of path: ActorPath) -> [UInt8] { self.prefix(.value, path) }

    public static func value(_ path: ActorPath, _ key: [UInt8]) -> [UInt8] { self.prefix(.value, path) + key }

    public static func shared(_ key: some Sequence<UInt8>) -> [UInt8] { [Kind.shared.rawValue] + key }

    public static func timers(of path: ActorPath) -> [UInt8] { self.prefix(.timer, path) }

    public static func timer(_ path: ActorPath, _ timer: TimerID) -> [UInt8] {
        var writer = WireWriter(self.prefix(.timer, path))
        writer.write(timer)
        return writer.bytes
    }

    public static let dues: [UInt8] = [Kind.due.rawValue]

    public static func due(_ due: UInt64, _ path: ActorPath, _ timer: TimerID) -> [UInt8] {
        self.key(.due) {
            $0.write(due)
            $0.bytes.append(contentsOf: path.description.utf8)
            $0.write(0 as UInt8)
            $0.write(timer)
        }
    }

    public static func idempotencyKey(_ key: Fingerprint) -> [UInt8] { self.key(.idempotencyKey) { $0.write(key) } }

    public static func keyPage(_ number: UInt64) -> [UInt8] { self.key(.keyPage) { $0.write(number) } }

    public static func longReply(_ key: Fingerprint) -> [UInt8] { self.key(.longReply) { $0.write(key) } }

    static func longReplyIndex(_ number: UInt64) -> [UInt8] { self.key(.longReplyIndex) { $0.write(number) } }

    public static func session(_ session: SessionID) -> [UInt8] { self.key(.session) { $0.write(session) } }

    public static func outbox(to destination: Partition) -> [UInt8] {
        self.key(.outbox) { $0.write(destination.index) }
    }

    public static func outbox(to destination: Partition, _ number: UInt64) -> [UInt8] {
        self.key(.outbox) {
            $0.write(destination.index)
            $0.write(number)
        }
    }

    public static func outboxStream(to destination: Partition) -> [UInt8] {
        self.key(.outboxStream) { $0.write(destination.index) }
    }

    public static func inboxStream(from source: Partition) -> [UInt8] {
        self.key(.inboxStream) { $0.write(source.index) }
    }

    public static let deadLetters: [UInt8] = [Kind.deadLetter.rawValue]

    public static func deadLetter(_ number: UInt64) -> [UInt8] { self.key(.deadLetter) { $0.write(number) } }

    public static func deadLetterBody(_ number: UInt64) -> [UInt8] { self.key(.deadLetterBody) { $0.write(number) } }

    /// Builds the key of a record that belongs to no actor.
    private static func key(_ kind: Kind, _ write: (inout WireWriter) -> Void) -> [UInt8] {
        var writer = WireWriter(capacity: 24)
        writer.write(kind.rawValue)
        write(&writer)
        return writer.bytes
    }

    static func prefix(_ kind: Kind, _ path: ActorPath) -> [UInt8] {
        var bytes: [UInt8] = []
        let text = path.description.utf8
        bytes.reserveCapacity(text.count + 16)
        bytes.append(kind.rawValue)
        bytes.append(contentsOf: text)
        bytes.append(0)
        return bytes
    }
}

/// What a key says of itself: for recovery, for who reads ranges, and for people who look into the data directory.
extension PartitionKeys {
    public static func kind(of key: [UInt8]) throws(WireError) -> Kind {
        guard let kind = key.first.flatMap(Kind.init) else { throw WireError(.unknownKind, at: 0) }
        return kind
    }

    /// Decodes the actor's path from a key that holds only a kind and a path.
    static func actor(of key: [UInt8]) throws(WireError) -> ActorPath { try self.path(key[1...], at: 1) }

    /// Decodes the mailbox offset from a key under `messages(of:)`.
    public static func offset(of key: [UInt8]) throws(WireError) -> MailboxOffset {
        guard key.count > 8 else { throw WireError(.truncated, at: key.count) }
        return MailboxOffset(rawValue: key.suffix(8).reduce(0) { $0 << 8 | UInt64($1) })
    }

    /// Extracts the actor's state key from a key under `values(of:)`.
    public static func stateKey(of key: [UInt8], path: ActorPath) -> [UInt8] {
        Array(key.dropFirst(path.description.utf8.count + 2))
    }

    /// Decodes the timer id from a key under `timers(of:)`.
    public static func timer(of key: [UInt8], path: ActorPath) throws(WireError) -> TimerID {
        try TimerID(decoding: self.stateKey(of: key, path: path))
    }

    /// Decodes the due time, actor path and timer id from a key under `dues`.
    public static func timer(ofDue key: [UInt8]) throws(WireError) -> (due: UInt64, path: ActorPath, timer: TimerID) {
        var reader = WireReader(key.raw)
        _ = try reader.read(UInt8.self)
        let due = try reader.read(UInt64.self)
        guard let end = key.dropFirst(9).firstIndex(of: 0) else { throw WireError(.truncated, at: key.count) }
        let path = try self.path(key[9..<end], at: 9)
        _ = try reader.array(end + 1 - 9)
        let timer = try reader.timerID()
        try reader.end()
        return (due, path, timer)
    }

    private static func path(_ bytes: ArraySlice<UInt8>, at place: Int) throws(WireError) -> ActorPath {
        let text = String(decoding: bytes, as: UTF8.self)
        guard let path = try? ActorPath(text), path.description.utf8.elementsEqual(bytes) else {
            throw WireError(.invalidValue, at: place)
        }
        return path
    }
}
