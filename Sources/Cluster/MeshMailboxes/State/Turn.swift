public import MeshCore

/// What one turn of an activation did. It takes effect whole or not at all.
public struct Turn: Hashable, Sendable {
    /// By which right it commits.
    public enum Fence: Hashable, Sendable {
        case token(FencingToken)
        /// The grant comes along, and is applied first: a local activation's costs no entry of its own.
        case granted(Grant)
        /// The grant that an earlier command of the same entry brought.
        case thisEntry
    }

    /// What must not have changed since the turn began.
    public enum Basis: Hashable, Sendable {
        /// The actor's version: its number of applied turns.
        case version(UInt64)
        /// The keys read by a turn of a reentrant kind, each with the version that last wrote it, or 0 if none did.
        case reads([KeyRead])
    }

    /// Others may have been applied since it began.
    var isReentrant: Bool { if case .reads = self.basis { true } else { false } }

    public static let consumedMax = 1_024
    public static let changesMax = 1_024
    public static let outboxMax = 1_024
    public static let timersMax = 256
    public static let eventsMax = 1_024
    public static let readsMax = 1_024

    public var path: ActorPath
    public var fence: Fence
    /// Within its token, from 1 on; one that was applied is refused.
    public var number: UInt64
    public var basis: Basis
    /// Waiting messages that it used up; those of a combined command are not named again.
    public var consumed: [Consumption]
    public var changes: [StateChange]
    public var outbox: [OutgoingLetter]
    public var timers: [TimerChange]
    /// For those who listen now. They are handed to the leader with the outcome, and not kept.
    public var events: [[UInt8]]
    /// Its outcome and its stored reply get the actor's `EventPosition`. This waits for the version gate.
    var needsPosition = false

    public init(
        path: ActorPath, fence: Fence, number: UInt64, basis: Basis, consumed: [Consumption] = [],
        changes: [StateChange] = [], outbox: [OutgoingLetter] = [], timers: [TimerChange] = [], events: [[UInt8]] = []
    ) {
        self.path = path
        self.fence = fence
        self.number = number
        self.basis = basis
        self.consumed = consumed
        self.changes = changes
        self.outbox = outbox
        self.timers = timers
        self.events = events
    }
}

/// The end of a waiting message. Who consumes it has just read it, and says what the mailbox need not read again.
public struct Consumption: Hashable, Sendable {
    public var offset: MailboxOffset
    /// The size of the message's stored record.
    public var byteCount: UInt32
    public var id: MessageID
    /// Its idempotency key, or the slot that the key names.
    public var key: Fingerprint?
    /// What its sender is told; nil if nobody asked.
    public var outcome: Outcome?

    public init(
        offset: MailboxOffset, byteCount: UInt32, id: MessageID, key: Fingerprint? = nil, outcome: Outcome? = nil
    ) {
        self.offset = offset
        self.byteCount = byteCount
        self.id = id
        self.key = key
        self.outcome = outcome
    }
}

public struct KeyRead: Hashable, Sendable {
    public var key: [UInt8]
    public var version: UInt64

    public init(key: [UInt8], version: UInt64) {
        self.key = key
        self.version = version
    }
}

/// One value of an actor's state; nil removes it.
public struct StateChange: Hashable, Sendable {
    public static let keyBytesMax = 1_024
    public static let valueBytesMax = 1 << 20

    public var key: [UInt8]
    public var value: [UInt8]?

    public init(key: [UInt8], value: [UInt8]?) {
        self.key = key
        self.value = value
    }

    /// Begins the keys of the partition. An actor's own keys are UTF-8, which never has this byte.
    static let partitionMark: UInt8 = 0xFF

    /// Changes a key of the actor's partition. Turns cannot read such keys, and the last write wins.
    public init(partitionKey: String, value: [UInt8]?) {
        self.init(key: [Self.partitionMark] + partitionKey.utf8, value: value)
    }

    /// Nil if it changes the actor's own state.
    public var partitionKey: ArraySlice<UInt8>? { self.key.first == Self.partitionMark ? self.key.dropFirst() : nil }
}

/// A message to another actor, which may live in the same partition.
public struct OutgoingLetter: Hashable, Sendable {
    public var destination: Partition
    public var letter: Letter

    public init(to destination: Partition, _ letter: Letter) {
        self.destination = destination
        self.letter = letter
    }
}

/// A timer within its actor.
public enum TimerID: Hashable, Sendable {
    public static let nameBytesMax = 128

    case named(String)
    /// A message that has to wait before it enters the mailbox.
    case delayed(MessageID)

    /// Names compare as bytes, like the keys that they are stored under. `String` takes two spellings of é for one.
    public static func == (left: TimerID, right: TimerID) -> Bool {
        switch (left, right) {
        case (.named(let left), .named(let right)): left.utf8.elementsEqual(right.utf8)
        case (.delayed(let left), .delayed(let right)): left == right
        case (.named, .delayed), (.delayed, .named): false
        }
    }
}

public enum TimerChange: Hashable, Sendable {
    public static let scheduleBytesMax = 255

    /// Sets a timer, instead of one with the same name. `schedule` says when it is due again and means something to the
    /// leader only; empty is never.
    case set(name: String, due: UInt64, schedule: String, body: [UInt8])
    /// Leaves a timer alone that is armed, or whose tick waits.
    case setIfAbsent(name: String, due: UInt64, schedule: String, body: [UInt8])
    case cancel(name: String)

    public var name: String {
        switch self {
        case .set(let name, _, _, _), .setIfAbsent(let name, _, _, _), .cancel(let name): name
        }
    }

    /// Nil for a cancellation.
    var setting: (due: UInt64, schedule: String, body: [UInt8])? {
        switch self {
        case .set(_, let due, let schedule, let body), .setIfAbsent(_, let due, let schedule, let body):
            (due, schedule, body)
        case .cancel: nil
        }
    }

    var isSet: Bool { self.setting != nil }
    var bodyByteCount: Int { self.setting?.body.count ?? 0 }

    /// It can be written.
    var isValid: Bool {
        guard self.name.utf8.count <= TimerID.nameBytesMax else { return false }
        guard let (_, schedule, body) = self.setting else { return true }
        return schedule.utf8.count <= Self.scheduleBytesMax && body.count <= Message.bodyBytesMax
    }
}
