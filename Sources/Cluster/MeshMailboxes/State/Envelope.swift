public import MeshCore

/// A message with what the mesh has to know to bring it there and to bring its answer back.
public struct Envelope: Hashable, Sendable {
    /// What a message is to the actor that gets it.
    public enum Kind: UInt8, Sendable, CaseIterable {
        /// Nobody waits for an answer.
        case tell = 0
        /// The sender waits for the outcome: a client through the leader, an actor under `replyTo`.
        case ask = 1
        /// The answer to the message `inReplyTo`.
        case reply = 2
        /// The message `inReplyTo` has no answer and will have none: the body says why.
        case failure = 3
        /// A timer of the actor's own.
        case timer = 4
        /// Several that nobody waits for (`MessageBatch`): on the way to a mailbox only.
        case batch = 5
    }

    /// Which messages of one mailbox go first. Within a priority messages of one sender keep their order.
    public enum Priority: UInt8, Sendable, CaseIterable, Comparable {
        case high = 0
        case normal = 1
        case low = 2

        public static func < (left: Priority, right: Priority) -> Bool { left.rawValue < right.rawValue }

        /// As people write it.
        public var name: String {
            switch self {
            case .high: "high"
            case .normal: "normal"
            case .low: "low"
            }
        }

        public init?(name: some StringProtocol) {
            guard let priority = Self.allCases.first(where: { $0.name == name }) else { return nil }
            self = priority
        }
    }

    public var message: Message
    public var kind: Kind
    public var priority: Priority
    /// Nil for the admin token, a tick and an answer, and for a message from before the version gate.
    public var caller: Caller?
    /// The actor that hears what became of it: of what it asked the answer, of what it told only that it failed. Nil if the
    /// sender is none.
    public var replyTo: ActorPath?
    public var inReplyTo: MessageID?
    /// What the sender calls it; an answer has that of its question. Empty if it does not matter.
    public var reference: String
    /// W3C trace context of the sender; empty if it has none.
    public var trace: String
    public var callbacks: Callbacks?
    /// The slot that its idempotency key names. It waits for the version gate.
    public internal(set) var slot: KeySlot?
    /// The slot before that gate. Only the message's router uses it, and it is never encoded.
    var withheldSlot: KeySlot?

    public static let traceBytesMax = 255
    public static let referenceBytesMax = 255

    public init(
        _ message: Message, kind: Kind = .tell, priority: Priority = .normal, replyTo: ActorPath? = nil,
        inReplyTo: MessageID? = nil, reference: String = "", trace: String = ""
    ) {
        self.message = message
        self.kind = kind
        self.priority = priority
        self.replyTo = replyTo
        self.inReplyTo = inReplyTo
        self.reference = clipped(reference, toBytes: Self.referenceBytesMax)
        self.trace = clipped(trace, toBytes: Self.traceBytesMax)
    }
}

/// A message under way to an actor.
///
/// Its parts are in one object: it goes through many hands, each of which would otherwise retain every part.
public struct Letter: Hashable, Sendable {
    @usableFromInline final class Parts: Sendable {
        @usableFromInline let path: ActorPath
        @usableFromInline let envelope: Envelope
        @usableFromInline let notBefore: UInt64?

        @usableFromInline init(_ path: ActorPath, _ envelope: Envelope, _ notBefore: UInt64?) {
            self.path = path
            self.envelope = envelope
            self.notBefore = notBefore
        }
    }

    @usableFromInline var parts: Parts

    @inlinable public var path: ActorPath {
        _read { yield self.parts.path }
    }
    @inlinable public var envelope: Envelope {
        _read { yield self.parts.envelope }
        set { self.parts = Parts(self.path, newValue, self.notBefore) }
    }
    /// Wall clock in milliseconds since 1970 before which it does not enter the mailbox; nil is at once.
    @inlinable public var notBefore: UInt64? { self.parts.notBefore }

    public init(_ path: ActorPath, _ envelope: Envelope, notBefore: UInt64? = nil) {
        self.parts = Parts(path, envelope, notBefore)
    }

    /// How many messages it brings to a mailbox.
    var messageCount: Int {
        self.parts.envelope.kind == .batch ? MessageBatch.count(in: self.parts.envelope.message.body) : 1
    }

    public static func == (left: Letter, right: Letter) -> Bool {
        left.parts === right.parts
            || left.path == right.path && left.envelope == right.envelope && left.notBefore == right.notBefore
    }

    public func hash(into hasher: inout Hasher) {
        hasher.combine(self.path)
        hasher.combine(self.envelope)
        hasher.combine(self.notBefore)
    }
}

/// A place in one mailbox. Offsets grow along the order in which messages are taken: by priority, then first in, first out.
public struct MailboxOffset: Hashable, Comparable, Sendable {
    public var rawValue: UInt64

    public init(rawValue: UInt64) { self.rawValue = rawValue }

    public init(_ priority: Envelope.Priority, _ number: UInt64) {
        precondition(number <= Self.numberMax, "message \(number) of one mailbox")
        self.rawValue = UInt64(priority.rawValue) << 56 | number
    }

    public static let numberMax: UInt64 = 1 << 56 - 1
    /// No mailbox gets this far, so a greater number in a record is damage. It leaves room to count on.
    static let storedNumberMax = numberMax / 2

    /// The priority encoded in the offset. Nil for an unknown value from a newer node, which addresses no message.
    public var priority: Envelope.Priority? { Envelope.Priority(rawValue: UInt8(self.rawValue >> 56)) }
    public var number: UInt64 { self.rawValue & Self.numberMax }

    public static func < (left: MailboxOffset, right: MailboxOffset) -> Bool { left.rawValue < right.rawValue }
}

extension MailboxOffset: CustomStringConvertible {
    public var description: String { "\(self.rawValue >> 56)/\(self.number)" }
}
