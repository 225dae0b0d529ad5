internal import MeshCore
internal import MeshRaft

// Failures of actors whose turns are transactions. A refusal is final, a fault is retried, and no message vanishes.
extension PartitionLead {
    mutating func failedTransaction(
        _ failure: FailureType, _ error: MeshError, _ message: MailboxTail.Waiting, attempt: Int, at path: ActorPath,
        over state: PartitionState, in context: LeadContext, into effects: inout Effects
    ) {
        guard let slot = self.slots[path] else { return }
        let (source, envelope) = (TurnSource.waiting(message), message.envelope)
        let tried = attempt == 1 ? "it was tried once" : "it was tried \(attempt) times"
        switch slot.kind.retry.decide(failure, attempt: attempt, random: &self.random) {
        case .answer where envelope.isErrorHeard:
            let result = TurnResult(keys: slot.activation?.keys ?? 0)
            self.commit(result, .failed(error), of: source, at: path, in: context, into: &effects)
        case .answer: self.keep(source, at: path, error, isUnheardError: true, over: state, at: context.now)
        // A caller learns the cause only if it gets the error before its deadline.
        case .retry(let pause)
        where !envelope.isAwaited || !envelope.message.isExpired(at: context.wall + UInt64(pause.milliseconds)):
            let retry = Failure.Disposition.retry(after: UInt64(pause.milliseconds), isError: !failure.endsActivation)
            self.fail(source, at: path, error, retry, pause: pause, at: context.now)
        case .retry, .deadLetter:
            guard envelope.isAwaited else {
                let told = error.afterLastAttempt("\(tried) and is a dead letter now")
                return self.keep(source, at: path, told, isUnheardError: false, over: state, at: context.now)
            }
            let told = error.afterLastAttempt("\(tried) and has changed nothing")
            self.fail(source, at: path, told, .expired(wasTried: false), pause: .zero, at: context.now)
        }
    }

    /// No worker could take the message. It waits, and neither this turn nor its grant counts against it.
    mutating func postpone(
        _ source: TurnSource, at path: ActorPath, _ error: MeshError, over state: PartitionState,
        in context: LeadContext, into effects: inout Effects
    ) {
        switch source {
        case .waiting(let message):
            guard let slot = self.slots[path] else { return }
            // A turn that waits for the version gate has run its code.
            let wasBegun = slot.begun.contains(message.offset) || error == .awaitsUpgrade
            self.giveBack(message, at: path)
            if !wasBegun {
                slot.begun.remove(message.offset)
                slot.postponed = message.offset
            }
            slot.isGivenBack = true
            // It has waited for room in its worker, which says nothing about the next message.
            if error.code == .deadlineExceeded, message.envelope.message.isExpired(at: context.wall) {
                slot.lastBacklog = error.message
                self.backlogsHarmUntil = context.now + self.limits.backlogHarmLasts
                return
            }
            slot.postponements += 1
            let (quickTries, pause) = self.limits.postponed
            let limit = slot.postponements > quickTries ? pause : self.limits.placementPause
            self.park(path, because: error.description, atMost: limit, over: state, in: context)
        case .ephemeral(let arrival): self.callers.reject(arrival.id, error, into: &effects)
        case .arrival: self.abandon(source, at: path, into: &effects)
        }
    }
}
