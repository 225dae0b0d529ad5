public import MeshCore

/// What comes to a partition's lead from elsewhere in its node.
public enum PartitionRequest: Sendable {
    case message(MessageRequest)
    /// One that this node would not take, because of what it lacks itself.
    indirect case refused(MessageRequest, MeshError)
    case openSession(Requester)
    /// What a host says of a turn, or of an activation.
    case turn(TurnReport)
    /// It works on a long turn, and lives.
    case renewed(ActivationID)
    /// Its turn waits for `PartitionOutput.page`.
    indirect case read(ActivationID, order: UInt64, TurnRead)
    /// Its turn waits for room in a worker. An empty reason says that the wait is over.
    indirect case waiting(ActivationID, reason: String)
    /// It has the activation and never got this order: it was lost on the way.
    case missing(ActivationID, order: UInt64)
    /// It does not have the activation that it was ordered to run.
    case disowned(ActivationID)
    /// This boot of a node is gone, and every one before it.
    case hostGone(Host)
    /// Where an activation may run; nobody, and what was missing.
    indirect case placed(ActivationID, Placed)
    /// The answer to a `PlacementQuery` if no worker serves the actor. `workersChanged` follows when one does.
    case unserved(ActivationID)
    case workersChanged
    /// This node has a place for the query that was answered `queued`. The lead asks again, or releases it.
    indirect case vacancy(ActivationID, ActorPath)
    /// Definitions changed, or members that activations may be placed on.
    case kindsChanged
    /// Messages from another partition's outbox, with a query whether actors here can accept more.
    indirect case delivery(OutboxDelivery, from: Requester)
    case delivered(DeliveryAnswer)
    case deadLetters(DeadLetterCommand, Requester)
    /// Deletes an actor's timers, waiting messages and state.
    case erase(ActorPath, Requester)
    indirect case repair(ActorPath, ActorRepair, Requester)
    /// Whether each turn of this actor is announced with `LeadNote.changed`. The next lead does not know of it.
    case watch(ActorPath, isOn: Bool)
    /// Actors of the kinds with these revisions stop pausing after failures. With `endsActivations`, their next turn
    /// runs in a new activation.
    case restart(revisions: Set<UInt64>, endsActivations: Bool)
    /// The node has too many activations. Those of `PartitionLead.evictable` that have been idle since then or longer end.
    case evict(idleSince: Instant)
    /// Finish the turns in flight, until then at most, and begin no other. If it is the last time, the node ends then, and with
    /// it the programs that it runs.
    case drain(by: Instant, isLast: Bool = false)
    /// Like `drain`, for a handover that can wait: a turn that outlasts the deadline goes on, and the lead answers `declined`.
    case drainIfIdle(by: Instant)
    case resume

    public enum Placed: Hashable, Sendable {
        /// And, if another was its host before, why not there.
        case at(Host, because: String = "")
        case nowhere(missing: String)
        /// The leader's own node has no place now, and sends `vacancy` when it has one.
        case queued(reason: String)
        /// What runs its turns could not be started. Waiting will hardly help, so who asks is told at once.
        case unstartable(String)
    }
}

/// What goes from a partition's lead to elsewhere in its node.
public enum PartitionOutput: Sendable {
    case answer(Requester, PartitionAnswer)
    case run(TurnOrder, on: Host)
    /// How is this order getting on? Asked of other nodes only: between two nodes orders and reports get lost.
    indirect case check(ActivationID, ActorPath, order: UInt64, on: Host)
    indirect case page(ActivationID, ActorPath, TurnRead.Page, on: Host)
    /// The activation is over; what it still does comes to nothing.
    case release(ActivationID, ActorPath, on: Host)
    indirect case place(PlacementQuery)
    /// Answered by `PartitionRequest.delivered`, or not at all. `isUnheard`: to the latest one there was no answer in time.
    indirect case deliver(OutboxDelivery, to: Partition, isUnheard: Bool)
    indirect case deliveryAnswer(DeliveryAnswer, to: Requester)
    /// What applied turns said to whoever listens.
    case events(ActorPath, [[UInt8]])
    case noted(LeadNote)
    /// No turn is in flight: leadership can be handed over.
    case drained
    /// `drainIfIdle` met a long turn, and this lead goes on serving.
    case declined
}

public enum PartitionAnswer: Hashable, Sendable {
    /// The message is committed. To who waits for the outcome this is news, and not the end.
    case accepted(MessageID)
    case outcome(MessageID, Outcome)
    /// The outcome of a method that has replied. It waits for the version gate.
    case reply(MessageID, [UInt8], at: EventPosition)
    /// Nil: as many are open as there may be.
    case session(SessionID?)
    /// The session is not open any more: whether this request was applied before nobody knows. It was not applied now.
    case sessionExpired(MessageID)
    /// A request before this one is missing in the session. Not applied.
    case outOfOrder(MessageID, expected: UInt64)
    /// The numbers of the dead letters that were there.
    case deadLetters([UInt64])
    case erased
    case repaired
    /// Nothing was done: another replica leads, if anybody does.
    case elsewhere(NodeID?)
    indirect case refused(MeshError)
}

/// A message from a client, as it reaches the leader.
public final class MessageRequest: Sendable {
    public enum Delivery: UInt8, Sendable {
        case durable
        /// In memory only, at most once.
        case ephemeral
    }

    public let requester: Requester
    public let letter: Letter
    /// Its place in the client's session, if it has one.
    public let session: Enqueue.Request?
    public let delivery: Delivery
    /// An earlier try may have reached a leader, and may have been what ended it.
    public let isRetry: Bool
    /// The sender's node knows the method as read-only and repeats the call freely, so it must never write.
    public let isSentAsRead: Bool
    /// How long the requester waits for an answer.
    public let waitLimit: Duration

    public init(
        requester: Requester, letter: Letter, session: Enqueue.Request? = nil, delivery: Delivery = .durable,
        isRetry: Bool = false, isSentAsRead: Bool = false, waitLimit: Duration = .seconds(30)
    ) {
        self.requester = requester
        self.letter = letter
        self.session = session
        self.delivery = delivery
        self.isRetry = isRetry
        self.isSentAsRead = isSentAsRead
        self.waitLimit = waitLimit
    }
}

/// Asks for a host for an activation.
public struct PlacementQuery: Hashable, Sendable {
    /// The id of the proposed activation. Each new query has a new id.
    public var id: ActivationID
    public var path: ActorPath
    /// Where an earlier leader had it run. It stays there if it can, for that host has the program and may be in the middle
    /// of a turn.
    public var holder: Host?
    /// The revision of the actor's kind. A host with a different definition would run a different actor.
    public var revision: UInt64

    public init(id: ActivationID, path: ActorPath, holder: Host? = nil, revision: UInt64 = 0) {
        self.id = id
        self.path = path
        self.holder = holder
        self.revision = revision
    }
}

/// A part of one partition's outbox on its way to another, and a question.
public struct OutboxDelivery: Hashable, Sendable {
    /// Without letters it only asks.
    public var delivery: Delivery
    /// Mailboxes that were full: are they still?
    public var asks: [ActorPath]

    public static let asksMax = 256

    public init(_ delivery: Delivery, asks: [ActorPath] = []) {
        self.delivery = delivery
        self.asks = asks
    }
}

public struct DeliveryAnswer: Hashable, Sendable {
    public enum Verdict: Hashable, Sendable {
        /// Everything below `expects` is committed here.
        case expects(UInt64)
        /// Another numbering came before this one.
        case staleStream(current: UInt32)
        /// Another replica leads here, or this one is busy.
        case later
    }

    /// Who answers.
    public var destination: Partition
    public var stream: UInt32
    public var verdict: Verdict
    /// A mailbox that takes no more.
    public struct FullMailbox: Hashable, Sendable {
        public var path: ActorPath
        /// What waits there, in percent of its limit.
        public var fill: UInt16

        public init(_ path: ActorPath, fill: UInt16) {
            self.path = path
            self.fill = fill
        }
    }

    /// The full mailboxes among the actors that the delivery wrote to or asked about, in order.
    public var full: [FullMailbox]

    public init(destination: Partition, stream: UInt32, verdict: Verdict, full: [FullMailbox] = []) {
        self.destination = destination
        self.stream = stream
        self.verdict = verdict
        self.full = full
    }
}
