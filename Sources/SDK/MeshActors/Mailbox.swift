internal import DequeModule

/// A message in a mailbox.
public struct Envelope: Sendable {
    /// The message. It has the actor's `Message` type.
    public let message: any Sendable
    let reply: Promise?
    let events: EventBuffer?
    let origin: Cell?

    /// The path of the actor that sent the message, if an actor did.
    public var sender: String? { self.origin?.path }
    /// Whether the sender waits for the reply.
    public var isAsk: Bool { self.reply != nil }

    func answer(_ result: Result<any Sendable, any Error>) {
        self.reply?.resolve(result)
        self.events?.finish(result)
    }
}

/// What `tell` does when the mailbox is full. An `ask` always fails at once, with ``ActorError/Code/mailboxFull``.
public enum MailboxOverflow: Sendable {
    /// The sender waits for room.
    case wait
    /// The message becomes a dead letter, and the sender gets no error.
    case drop
    /// The message becomes a dead letter, and the sender gets ``ActorError/Code/mailboxFull``.
    case fail
}

/// The messages that wait while an actor is busy. An idle actor takes a message directly.
///
/// The system calls a mailbox under the actor's lock. It therefore needs no lock of its own, and must not block or
/// send messages. Make it a struct, so that each actor gets its own copy.
public protocol Mailbox: Sendable {
    /// What `tell` does when ``offer(_:)`` returns false.
    var overflow: MailboxOverflow { get }
    /// How many messages the actor may take out at once. More are faster, but later messages cannot overtake them.
    var batchSize: Int { get }
    /// Adds a message, or returns false if there is no room.
    mutating func offer(_ envelope: Envelope) -> Bool
    /// Removes the message that the actor should handle next.
    mutating func next() -> Envelope?
}

extension Mailbox {
    /// One message at a time.
    public var batchSize: Int { 1 }
}

/// A first-in, first-out mailbox with a limit.
public struct BoundedMailbox: Mailbox {
    private var queue: Deque<Envelope> = []
    private let capacity: Int
    private var hasGrown = false
    /// What `tell` does when the mailbox is full.
    public let overflow: MailboxOverflow

    /// Creates a mailbox that holds `capacity` messages beside the one that is being handled.
    public init(capacity: Int = 256, overflow: MailboxOverflow = .wait) {
        self.capacity = capacity
        self.overflow = overflow
    }

    /// An eighth of the capacity, up to 64, if senders wait for room. Where they do not, the limit is exact.
    public var batchSize: Int { self.overflow == .wait ? max(1, min(self.capacity / 8, 64)) : 1 }

    /// Appends a message, or returns false if there is no room.
    public mutating func offer(_ envelope: Envelope) -> Bool {
        guard self.queue.count < self.capacity else { return false }
        self.queue.append(envelope)
        self.hasGrown = true
        return true
    }

    /// Removes the oldest message.
    public mutating func next() -> Envelope? {
        if let envelope = self.queue.popFirst() { return envelope }
        // An idle actor must not keep the buffer of its last burst.
        if self.hasGrown { (self.queue, self.hasGrown) = ([], false) }
        return nil
    }
}

extension Mailbox where Self == BoundedMailbox {
    /// A first-in, first-out mailbox that holds `capacity` messages.
    public static func bounded(_ capacity: Int = 256, overflow: MailboxOverflow = .wait) -> Self {
        Self(capacity: capacity, overflow: overflow)
    }
}
