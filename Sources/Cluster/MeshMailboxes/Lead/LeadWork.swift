internal import MeshCore

/// Something to be committed, and what the lead has to remember until it is.
enum LeadWork: Sendable {
    case enqueue(Arrival, failure: PendingFailure?)
    // Nearly all works are messages: what is larger lies elsewhere.
    indirect case turn(PendingTurn)
    indirect case grant(ActorPath, Grant)
    case failure(PendingFailure, MailboxTail.Waiting)
    indirect case release(Release)
    indirect case tidy(ActorPath, Tidying)
    indirect case delivery(OutboxDelivery, Requester)
    indirect case acknowledge(OutboxAck)
    case session(Requester)
    indirect case timer(TimerFired)
    indirect case deadLetters(DeadLetterCommand, Requester)
    /// The turn that deletes the state of an actor that is being erased.
    indirect case erasure(Turn)
    /// The turn in which an operator changes an actor's state.
    indirect case patch(Turn)

    /// Roughly, for the size of an entry and of what is gathered.
    var byteCount: Int {
        switch self {
        case .enqueue(let arrival, _): arrival.byteCount + 128
        case .turn(let turn): turn.byteCount
        case .tidy(_, let tidying): if case .timers(let names, _) = tidying { 1_024 + 130 * names.count } else { 1_024 }
        case .delivery(let delivery, _):
            delivery.delivery.letters.reduce(64) { $0 + $1.envelope.byteCount + 128 }
        case .erasure(let turn), .patch(let turn):
            turn.changes.reduce(1_024) { $0 + $1.key.count + ($1.value?.count ?? 0) + 16 }
                + turn.timers.reduce(0) { $0 + $1.bodyByteCount + 512 }
        case .failure(let failure, let message):
            512 + 2 * (failure.error.cause?.details.utf8.count ?? 0) + (message.envelope.callbacks?.onError?.count ?? 0)
        case .deadLetters(.purgeClosing(let numbers, let closings), _):
            closings.reduce(512 + 8 * numbers.count) { $0 + 128 + $1.letter.path.description.utf8.count }
        case .timer(let fired): fired.ending?.outbox.reduce(1_024) { $0 + $1.letter.envelope.byteCount + 128 } ?? 512
        case .grant, .release, .acknowledge, .session, .deadLetters: 512
        }
    }

    /// A message: its sender hears of it when this is applied, and may have another.
    var isSent: Bool {
        switch self {
        case .enqueue: true
        case .turn(let turn): if case .arrival = turn.source { true } else { false }
        default: false
        }
    }

    /// The actor whose activation stands or falls with it.
    var actor: ActorPath? {
        switch self {
        case .turn(let turn): turn.turn.path
        case .grant(let path, _): path
        case .failure(let failure, _): failure.path
        case .release(let release): release.path
        case .tidy: nil
        case .erasure(let turn), .patch(let turn): turn.path
        case .enqueue, .delivery, .acknowledge, .session, .timer, .deadLetters: nil
        }
    }
}

/// A turn that was run and is not applied.
struct PendingTurn: Sendable {
    var activation: ActivationID
    var source: TurnSource
    var outcome: Outcome
    /// The outcome as the log gets it; nil if nobody can ask for it again.
    var recorded: Outcome?
    /// Its fence is known when it is proposed.
    var turn: Turn
    /// For the listeners, once it is applied.
    var emitted: [ActorEvent] = []

    var byteCount: Int {
        var bytes = 512
        for change in self.turn.changes { bytes += change.key.count + (change.value?.count ?? 0) + 16 }
        for letter in self.turn.outbox { bytes += letter.letter.envelope.byteCount + 128 }
        for timer in self.turn.timers { bytes += timer.bodyByteCount + 64 }
        for event in self.turn.events { bytes += event.count + 8 }
        if case .arrival(let arrival) = self.source { bytes += arrival.byteCount + 128 }
        if case .reply(let reply) = self.outcome { bytes += min(reply.count, keptReplyBytesMax) }
        if case .reply(let reply)? = self.recorded { bytes += max(reply.count - keptReplyBytesMax, 0) }
        return bytes
    }
}

/// A turn that failed, or a message that is given up.
final class PendingFailure: Sendable {
    let path: ActorPath
    /// Nil: no activation has failed, the leader gives the message up by itself.
    let activation: ActivationID?
    let error: MeshError
    let disposition: Failure.Disposition
    /// Nothing of this actor is tried before it is over.
    let pause: Duration
    /// The handler's error matches no rule. Its sender gets no `failure`, because a sender that answers those by
    /// sending again would loop without a pause, and one that refunds would pay twice after a replay.
    let isUnheardError: Bool

    init(
        path: ActorPath, activation: ActivationID?, error: MeshError, disposition: Failure.Disposition, pause: Duration,
        isUnheardError: Bool = false
    ) {
        self.path = path
        self.activation = activation
        self.error = error
        self.disposition = disposition
        self.pause = pause
        self.isUnheardError = isUnheardError
    }
}

/// A longer reply goes into the log only under an idempotency key.
let keptReplyBytesMax = 4_096

extension Outcome {
    /// As it is written to the log, and kept for those who ask again.
    var kept: Outcome {
        guard case .reply(let body) = self, body.count > keptReplyBytesMax else { return self }
        return .failed(
            MeshError(
                .tooLarge,
                "the message was processed; its reply of \(body.count) bytes is over the \(keptReplyBytesMax) that are "
                    + "kept for repeated requests",
                accepted: .yes))
    }
}
