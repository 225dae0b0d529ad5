public import MeshCore
public import MeshRaft

/// What the leader of a partition may ask of its state. One log entry holds a batch of them.
///
/// A command is a proposal: what it found to be true is checked again when it is applied, and its `CommandOutcome` says
/// what became of it. Nothing else is ever refused there; limits are checked before proposing.
public enum PartitionCommand: Hashable, Sendable {
    case enqueue(Enqueue)
    case grant(ActorPath, Grant)
    case turn(Turn)
    /// One commit where one is enough. The two are applied separately: the message always unless it is a duplicate, the
    /// turn, which consumes it, only if its checks pass and the message was none.
    case enqueueAndTurn(Enqueue, outcome: Outcome?, Turn)
    case fail(Failure)
    case release(Release)
    case tidy(ActorPath, Tidying)
    case deliver(Delivery)
    case outboxAck(OutboxAck)
    case openSession
    case timerFired(TimerFired)
    case deadLetters(DeadLetterCommand)
}

/// The payload of one log entry. A batch without commands lets time pass.
public struct CommandBatch: Hashable, Sendable {
    /// The group's incarnation when the batch was proposed.
    /// It becomes part of the tokens and sessions that the commands create.
    public var incarnation: GroupIncarnation
    /// Milliseconds of the leader's monotonic clock since the entry before: log time goes on by as much.
    public var elapsed: UInt32
    /// The leader's wall clock in milliseconds since 1970. It is kept for people and decides nothing.
    public var wallClock: UInt64
    public var commands: [PartitionCommand]

    public static let commandsMax = 4_096

    public init(
        incarnation: GroupIncarnation, elapsed: UInt32, wallClock: UInt64, commands: [PartitionCommand] = []
    ) {
        self.incarnation = incarnation
        self.elapsed = elapsed
        self.wallClock = wallClock
        self.commands = commands
    }
}

/// A message from a client. One with an idempotency key names it in its message, and here what stands for its body.
public struct Enqueue: Hashable, Sendable {
    /// The number of a request within a client's session: they are contiguous from 1 on.
    public struct Request: Hashable, Sendable {
        public var session: SessionID
        public var number: UInt64

        public init(session: SessionID, number: UInt64) {
            self.session = session
            self.number = number
        }
    }

    public var letter: Letter
    public var bodyFingerprint: Fingerprint?
    public var request: Request?
    /// The actor belongs to an end user, whose erasure must find the stored reply. It waits for the version gate.
    var isPersonal = false

    public init(_ letter: Letter, bodyFingerprint: Fingerprint? = nil, request: Request? = nil) {
        self.letter = letter
        self.bodyFingerprint = bodyFingerprint
        self.request = request
    }
}

/// The right to commit turns of an actor, for one boot of one node.
public struct Grant: Hashable, Sendable {
    public var host: NodeID
    public var boot: UInt64
    /// The actor's token when this was proposed; nil if it has none. Another one means that somebody was faster.
    public var expects: FencingToken?
    /// The message that asks for it. Granted three times for one message without a turn applied, the fourth is refused.
    public var head: MailboxOffset?

    public init(host: NodeID, boot: UInt64, expects: FencingToken?, head: MailboxOffset? = nil) {
        self.host = host
        self.boot = boot
        self.expects = expects
        self.head = head
    }
}

/// The activation is over; a later turn under its token is refused.
public struct Release: Hashable, Sendable {
    public var path: ActorPath
    public var token: FencingToken
    /// An actor that has neither state nor anything else is forgotten.
    public var hasState: Bool

    public init(path: ActorPath, token: FencingToken, hasState: Bool) {
        self.path = path
        self.token = token
        self.hasState = hasState
    }
}

/// A message could not be processed.
public struct Failure: Hashable, Sendable {
    public enum Disposition: Hashable, Sendable {
        /// It stays where it is, and nobody tries it for so many milliseconds.
        /// With `isError`, the handler has answered with an error.
        case retry(after: UInt64, isError: Bool = false)
        /// A dead letter that gives way to newer ones. Only the logs and the leaders of 0.7.0 and earlier have it.
        case deadLetter
        /// Likewise, under a quota of its own. The handler answered with an error, and no sender waited for it.
        case unheardError
        /// A dead letter that never gives way to newer ones.
        case keptDeadLetter
        /// It has failed for good, and stays in the mailbox until the dead letters have room. It waits for the version gate.
        case unburied
        /// Its deadline has passed. If it was never tried, its idempotency key is free again: of one that was, nobody knows what it
        /// has done outside of the mesh.
        case expired(wasTried: Bool)
    }

    public var path: ActorPath
    /// The activation that failed. Nil: the leader decides by itself, for a deadline or for a message that kills its hosts.
    public var token: FencingToken?
    /// Its outcome is what the sender is told if this is the end of the message.
    public var consumption: Consumption
    public var reason: String
    public var disposition: Disposition
    /// What tells the sender, if it is an actor.
    public var outbox: [OutgoingLetter]

    public static let reasonBytesMax = 512

    public init(
        path: ActorPath, token: FencingToken?, consumption: Consumption, reason: String, disposition: Disposition,
        outbox: [OutgoingLetter] = []
    ) {
        self.path = path
        self.token = token
        self.consumption = consumption
        self.reason = clipped(reason, toBytes: Self.reasonBytesMax)
        self.disposition = disposition
        self.outbox = outbox
    }
}

/// Messages of another partition's outbox.
public struct Delivery: Hashable, Sendable {
    public static let lettersMax = 1_024

    public var source: Partition
    /// Which numbering this is: a source that lost its own begins another.
    public var stream: UInt32
    /// The number of the first letter; the others follow without gaps.
    public var first: UInt64
    public var letters: [Letter]

    public init(source: Partition, stream: UInt32, first: UInt64, letters: [Letter]) {
        self.source = source
        self.stream = stream
        self.first = first
        self.letters = letters
    }
}

/// The destination has committed the messages up to a number.
public struct OutboxAck: Hashable, Sendable {
    public var destination: Partition
    public var stream: UInt32
    public var through: UInt64
    /// What that number's record says: the bytes of all records up to it since the numbering began.
    public var bytesThrough: UInt64

    public init(destination: Partition, stream: UInt32, through: UInt64, bytesThrough: UInt64) {
        self.destination = destination
        self.stream = stream
        self.through = through
        self.bytesThrough = bytesThrough
    }
}

/// It is past due by the clocks of a quorum.
public struct TimerFired: Hashable, Sendable {
    public enum Effect: Hashable, Sendable {
        /// Queues the timer's message.
        case post
        /// Queues it unless the timer's previous message is still in the mailbox.
        case coalesce
        /// Like `coalesce`, but a later change of the timer takes the message back.
        case track
        /// Removes the timer without a message, whether or not it is due.
        case discard
    }

    public var path: ActorPath
    public var timer: TimerID
    /// The index of the entry that armed it. One that was armed anew meanwhile does not fire for its old self.
    public var occurrence: LogIndex
    /// When it is due again, of a timer that repeats. The leader computes it, so that applying does not depend on the rules
    /// of time zones that a node happens to have.
    public var next: UInt64?
    public var effect: Effect
    /// Only for `discard`. It waits for the version gate.
    var ending: DelayedEnding?

    public init(path: ActorPath, timer: TimerID, occurrence: LogIndex, next: UInt64? = nil, effect: Effect = .post) {
        self.effect = effect
        self.path = path
        self.timer = timer
        self.occurrence = occurrence
        self.next = next
    }
}

/// What the sender of a delayed message learns when the message is deleted.
struct DelayedEnding: Hashable, Sendable {
    /// The message's idempotency key, or the slot that the key names.
    var key: Fingerprint?
    /// The answer to a repeated request; nil if none is possible.
    var outcome: Outcome?
    /// What tells the sender, if it is an actor.
    var outbox: [OutgoingLetter]
}

/// What an operator does with dead letters. They are known by their numbers; who names some by their path looks them up first.
public enum DeadLetterCommand: Hashable, Sendable {
    public static let numbersMax = 256

    /// Back to the end of the mailbox of this actor; one that lies there under another path is left alone.
    case replay(ActorPath, [UInt64])
    case purge([UInt64])
    /// The leader makes this of a `purge`. The messages close the callbacks that the first of the letters hold.
    case purgeClosing([UInt64], [OutgoingLetter])
}
