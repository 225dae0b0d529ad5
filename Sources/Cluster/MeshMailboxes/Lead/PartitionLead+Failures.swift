internal import MeshCore
internal import MeshRaft

// Turns that failed: tried again, given up, or answered with the error, as the policy of the kind says.
extension PartitionLead {
    mutating func failed(
        _ failure: FailureType, _ error: MeshError, _ source: TurnSource, at path: ActorPath,
        over state: PartitionState, in context: LeadContext, into effects: inout Effects
    ) {
        guard let slot = self.slots[path] else { return }
        if failure == .postponed {
            return self.postpone(source, at: path, error, over: state, in: context, into: &effects)
        }
        slot.failures += 1
        slot.lastError = clipped(error.message, toBytes: Failure.reasonBytesMax)
        if case .ephemeral(let arrival) = source, arrival.isRead {
            slot.failures = 0
            guard failure != .refusal else {
                // It has seen the state of the turns before it.
                return self.commit(TurnResult(), .failed(error), of: source, at: path, in: context, into: &effects)
            }
            var told = error.afterLastAttempt("")
            told.hint = "a failed read has changed nothing, so you can repeat it; the worker's output may say more"
            return self.callers.reject(arrival.id, told, into: &effects)
        }
        if case .ephemeral(let arrival) = source {
            self.noteIfUnheard(error, about: source, at: path, into: &effects)
            return self.callers.reject(arrival.id, error, into: &effects)
        }
        // The message is accepted even if the handler's error says otherwise. A client that believed the handler
        // would use its place in the session for another.
        var error = error
        error.accepted = .yes
        let attempt = self.attempts(of: source, at: path, over: state) + 1
        if slot.kind.retry.isTransactional, case .waiting(let message) = source {
            slot.failures = 0
            return self.failedTransaction(
                failure, error, message, attempt: attempt, at: path, over: state, in: context, into: &effects)
        }
        switch slot.kind.retry.decide(failure, attempt: attempt, series: slot.failures, random: &self.random) {
        case .answer where !source.envelope.isErrorHeard && !slot.kind.isSystem:
            // The handler works, so the actor neither pauses nor backs off.
            slot.failures = 0
            self.keep(source, at: path, error, isUnheardError: true, over: state, at: context.now)
        case .answer:
            self.noteIfUnheard(error, about: source, at: path, into: &effects)
            self.commit(
                TurnResult(keys: slot.activation?.keys ?? 0), .failed(error), of: source, at: path, in: context,
                into: &effects)
        case .retry(let pause):
            let wait = UInt64(clamping: pause.nanoseconds / 1_000_000)
            let isError = !failure.endsActivation
            self.fail(source, at: path, error, .retry(after: wait, isError: isError), pause: pause, at: context.now)
        case .deadLetter(let pause):
            let told = error.afterLastAttempt("it was tried \(attempt) times and is a dead letter now")
            self.keep(source, at: path, told, isUnheardError: false, pause: pause, over: state, at: context.now)
        }
    }

    private func noteIfUnheard(
        _ error: MeshError, about source: TurnSource, at path: ActorPath, into effects: inout Effects
    ) {
        guard !source.envelope.isErrorHeard else { return }
        let reason = self.loggable(error.message, of: path)
        effects.put(.noted(.unheardError(path, source.envelope.message.id, reason: reason, isDeadLetter: false)))
    }

    /// A handler's error may quote its end user, and an erasure cannot reach what the node has printed.
    private func loggable(_ reason: String, of path: ActorPath) -> String {
        guard self.slots[path]?.kind.methods?.isPersonal == true else { return reason }
        return "not logged for an end user's actor; see the worker's log or the dead letter"
    }

    private func attempts(of source: TurnSource, at path: ActorPath, over state: PartitionState) -> Int {
        guard case .waiting(let message) = source else { return 0 }
        return Int(state.actor(path)?.trial(of: message.offset)?.failures ?? 0)
    }

    mutating func fail(
        _ source: TurnSource, at path: ActorPath, _ error: MeshError, _ disposition: Failure.Disposition,
        pause: Duration, isUnheardError: Bool = false, at now: Instant
    ) {
        let failure = PendingFailure(
            path: path, activation: self.slots[path]?.activation?.id, error: error, disposition: disposition,
            pause: pause, isUnheardError: isUnheardError)
        // From now on, and until the log knows of it, no later message of the same sender runs before this one.
        var pausesActor = !isUnheardError
        if self.limits.planted(.failureOvertaken) { pausesActor = false }
        if pausesActor { self.pause(path, until: now + pause) }
        switch source {
        case .waiting(let message):
            self.slots[path]?.failing += 1
            self.slots[path]?.unapplied += 1
            self.entries.gather(.failure(failure, message))
        case .arrival(let arrival):
            // Its message is to be kept, so it has to be in the log first.
            self.slots[path]?.failing += 1
            self.slots[path]?.enqueuing += 1
            self.entries.gather(.enqueue(arrival, failure: failure))
        case .ephemeral: break
        }
    }

    /// A message that waits ends without a turn.
    mutating func giveUp(
        _ message: MailboxTail.Waiting, of path: ActorPath, _ error: MeshError, _ disposition: Failure.Disposition
    ) {
        self.withTail(of: path) { _ = $0.take(message.offset) }
        self.slots[path]?.failing += 1
        self.slots[path]?.unapplied += 1
        self.entries.gather(
            .failure(
                PendingFailure(path: path, activation: nil, error: error, disposition: disposition, pause: .zero),
                message))
    }

    /// Three grants and no turn: a message that kills its hosts must not take the mesh with it.
    mutating func buryPoison(_ offset: MailboxOffset, at path: ActorPath, over state: PartitionState) {
        guard let slot = self.slots[path], let message = slot.tail.body(of: offset) else { return }
        var error = MeshError(
            .handlerFailed,
            "the message was given to \(RetryPolicy.grantsWithoutTurnMax) activations of \(path), none of which came to the "
                + "end of its turn",
            hint: "it is a dead letter now: look at what it does to its host before replaying it", accepted: .yes)
        guard slot.kind.retry.isTransactional, message.envelope.isAwaited else {
            self.bury(message, of: path, error, over: state, at: self.appliedAt)
            return
        }
        error.hint = "it has changed nothing; look at what it does to its host before sending it again"
        self.giveUp(message, of: path, error, .expired(wasTried: false))
    }

    /// The command of a failure; its sender, if it is an actor, is told by a message.
    mutating func command(of failure: PendingFailure, _ message: MailboxTail.Waiting) -> Failure {
        var token: FencingToken?
        if let id = failure.activation, let activation = self.slots[failure.path]?.activation, activation.id == id,
            case .granted(let granted) = activation.standing
        {
            token = granted
        }
        let isEnd =
            switch failure.disposition {
            case .retry, .unburied: false
            case .deadLetter, .unheardError, .keptDeadLetter, .expired: true
            }
        let outcome = Outcome.failed(failure.error)
        let isBuried = failure.disposition == .keptDeadLetter
        let letter =
            isEnd && !failure.isUnheardError
            ? self.reply(to: message.envelope, from: failure.path, outcome, isGivenUp: true, isBuried: isBuried) : nil
        return Failure(
            path: failure.path, token: token,
            consumption: message.consumption(isEnd ? message.envelope.recorded(outcome) : nil),
            reason: failure.error.reason, disposition: failure.disposition,
            outbox: letter.map { [OutgoingLetter(to: self.placement.partition(of: $0.path), $0)] } ?? [])
    }

    mutating func applied(
        _ failure: PendingFailure, _ message: MailboxTail.Waiting, _ outcome: FailureOutcome,
        over state: PartitionState, into effects: inout Effects
    ) {
        let path = failure.path
        self.slots[path]?.failing -= 1
        self.slots[path]?.unapplied -= 1
        self.count(failure, message, outcome, into: &effects)
        switch outcome {
        case .deadLetter, .expired:
            self.slots[path]?.tailGivesUp(message.offset)
            let id = message.envelope.message.id
            if case .expired(wasTried: false) = failure.disposition, let key = message.envelope.message.idempotency {
                self.freed(key, of: id, by: failure, into: &effects)
            } else {
                self.callers.finish(id, .failed(failure.error), into: &effects)
            }
        case .notQueued: self.slots[path]?.tailGivesUp(message.offset)
        case .retrying, .staleToken, .tooManyRetries: self.giveBack(message, at: path)
        }
        self.lineUp(path, over: state)
    }

    private mutating func count(
        _ failure: PendingFailure, _ message: MailboxTail.Waiting, _ outcome: FailureOutcome,
        into effects: inout Effects
    ) {
        let id = message.envelope.message.id
        switch outcome {
        case .retrying where failure.disposition == .unburied: break
        case .retrying(let attempts):
            self.tally.retried += 1
            let reason = self.loggable(failure.error.message, of: failure.path)
            effects.put(.noted(.retried(failure.path, id, attempts: attempts, reason: reason)))
        case .deadLetter:
            self.tally.deadLetters += 1
            self.tally.ended(.failed(failure.error))
            let (path, reason) = (failure.path, self.loggable(failure.error.reason, of: failure.path))
            let note: LeadNote =
                failure.isUnheardError
                ? .unheardError(path, id, reason: reason, isDeadLetter: true) : .deadLetter(path, id, reason: reason)
            effects.put(.noted(note))
        case .expired where failure.activation != nil: self.tally.ended(.failed(failure.error))
        case .expired: self.tally.expired += 1
        case .notQueued, .staleToken, .tooManyRetries: break
        }
    }
}

extension MeshError {
    /// The message, with the code of a refusal.
    fileprivate var reason: String {
        guard let cause = self.cause, cause.isRefusal else { return self.message }
        return "\(cause.code): \(self.message)"
    }

    func afterLastAttempt(_ fate: String) -> MeshError {
        var error = MeshError(
            .handlerFailed, self.message, hint: "\(fate); 'meshnode logs --all' may say why", accepted: .yes)
        error.cause = self.cause
        return error
    }
}

extension LeadSlot {
    /// It is no longer in the mailbox.
    func tailGivesUp(_ offset: MailboxOffset) {
        self.tail.giveBack(offset)
        if !self.begun.isEmpty { self.begun.remove(offset) }
    }
}
