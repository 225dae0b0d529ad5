internal import MeshCore
internal import MeshRaft

// The end of a turn: its result is checked, and gathered for the log.
extension PartitionLead {
    /// Returns whether the turns behind it may commit.
    mutating func take(
        _ end: TurnReport.End, of running: TurnPipeline.Running, at path: ActorPath, over state: PartitionState,
        in context: LeadContext, into effects: inout Effects
    ) -> Bool {
        switch end {
        case .finished(let result):
            if let error = self.complaint(about: result, from: running.source, of: path, over: state) {
                self.failed(
                    FailureType(ofComplaint: error), error, running.source, at: path, over: state, in: context,
                    into: &effects)
                // The host has already changed what it keeps of the actor.
                self.endAfterTurns(of: path, into: &effects)
            } else if result.endsLife {
                self.commitLast(result, of: running.source, at: path, in: context, into: &effects)
                return true
            } else {
                self.commit(result, .reply(result.reply), of: running.source, at: path, in: context, into: &effects)
                return true
            }
        case .failed(let failure, let error):
            self.failed(failure, error, running.source, at: path, over: state, in: context, into: &effects)
            if failure.endsActivation { self.endAfterTurns(of: path, into: &effects) }
            // A refusal that nobody hears becomes a dead letter first, and may have to wait for room.
            return end.letsLaterTurnsRun && running.source.envelope.isErrorHeard
        case .notBegun:
            self.slots[path]?.endReason = "what should have run it there was gone"
            if case .ephemeral(let arrival) = running.source, !arrival.isRead {
                self.rerun(arrival, isEphemeral: true, at: path, isRetry: false)
            } else {
                self.abandon(running.source, at: path, into: &effects)
            }
            self.endUncounted(path, into: &effects)
        case .brokenOff:
            self.slots[path]?.endReason = "its host stopped"
            self.abandon(running.source, at: path, into: &effects)
            self.endUncounted(path, into: &effects)
        case .wantsCommit: self.commitFirst(running.source, at: path, over: state, in: context, into: &effects)
        }
        return false
    }

    private mutating func endUncounted(_ path: ActorPath, into effects: inout Effects) {
        self.slots[path]?.isGivenBack = true
        self.endAfterTurns(of: path, into: &effects)
    }

    /// Turns that wait for the log come to nothing when their activation ends, and would be run again: it ends after them.
    mutating func endAfterTurns(of path: ActorPath, into effects: inout Effects) {
        guard let slot = self.slots[path], let activation = slot.activation, activation.turns > slot.applied else {
            return self.end(path, into: &effects)
        }
        slot.activation?.isEnding = true
    }

    /// Returns the error for a result that exceeds a limit.
    func complaint(
        about result: TurnResult, from source: TurnSource, of path: ActorPath, over state: PartitionState
    ) -> MeshError? {
        let error = result.complaint(
            at: path, for: source.envelope, isRead: source.isRead, limits: self.limits,
            isGateOpen: self.kinds.supportsCurrentFormats)
        if let error { return error }
        let what =
            self.complaint(aboutTimerCount: result, of: path, over: state)
            ?? self.complaint(aboutOwn: result, from: source, of: path, over: state)
        return what.map { MeshError(turnOf: path, $0) }
    }

    /// About what it sends to itself: nobody else can pause, so its mailbox would grow without end. Clients alone do not bring a
    /// partition there.
    private func complaint(
        aboutOwn result: TurnResult, from source: TurnSource, of path: ActorPath, over state: PartitionState
    ) -> String? {
        let sent = result.letters.count { $0.path == path && $0.notBefore == nil }
        let gone = if case .waiting = source { 1 } else { 0 }
        guard sent > gone, state.totals.waiting > self.limits.messagesMax else { return nil }
        return
            "sent itself \(sent) messages, and \(state.totals.waiting) wait in \(self.partition), more than it takes"
    }

    /// The outcome of a turn, on its way to the log. A turn that only read has nothing to log: its reply waits until what
    /// it saw is committed and this leader is confirmed.
    mutating func commit(
        _ result: TurnResult, _ outcome: Outcome, of source: TurnSource, at path: ActorPath, in context: LeadContext,
        into effects: inout Effects
    ) {
        guard let slot = self.slots[path], case .live(var activation) = slot.phase else { return }
        switch source {
        case .arrival(let arrival) where result.isReadOnly && arrival.mayLeaveNoTrace:
            return self.hold(
                arrival, isEphemeral: false, outcome, result, at: path, activation, in: context, into: &effects)
        case .ephemeral(let arrival) where result.isReadOnly:
            return self.hold(
                arrival, isEphemeral: true, outcome, result, at: path, activation, in: context, into: &effects)
        case .arrival, .ephemeral, .waiting: break
        }
        let envelope = source.envelope
        let version = activation.version
        activation.turns += 1
        activation.version += 1
        activation.keys = result.keys
        self.slots[path]?.phase = .live(activation)
        self.slots[path]?.unapplied += 1
        let recorded = self.keepsWhole(result, of: source, at: path, slot) ? outcome : envelope.recorded(outcome)
        var consumed: [Consumption] = []
        if case .waiting(let message) = source { consumed = [message.consumption(recorded)] }
        var letters = result.letters.map { letter in
            var envelope = letter.envelope
            envelope.message.sender = path.description
            if envelope.isRequest, !letter.path.isReserved, self.kinds.supportsCurrentFormats {
                envelope.caller = .actor
            }
            envelope.replyTo = path
            self.bindCallbacks(of: &envelope, to: slot.kind)
            return Letter(letter.path, envelope, notBefore: letter.notBefore)
        }
        if let reply = self.reply(to: envelope, from: path, outcome) { letters.append(reply) }
        self.callers.mayTakeEffect(envelope.message.id)
        if self.limits.planted(.answeredBeforeCommit) {
            self.callers.finish(envelope.message.id, outcome, into: &effects)
        }
        let keepsOrigin = slot.kind.keepsLastChange && self.kinds.supportsCurrentFormats
        let turn = Turn(
            path: path, fence: .thisEntry, number: activation.turns, basis: .version(version), consumed: consumed,
            changes: keepsOrigin ? LastChange.adding(originOf: envelope, to: result.changes) : result.changes,
            outbox: letters.map { OutgoingLetter(to: self.placement.partition(of: $0.path), $0) },
            timers: result.timers, events: result.events)
        let pending = PendingTurn(
            activation: activation.id, source: source, outcome: outcome, recorded: recorded, turn: turn)
        let work = LeadWork.turn(self.preparingEvents(of: pending, activation))
        guard result.isDeferrable, letters.isEmpty else { return self.entries.gather(work) }
        self.entries.gatherDeferred(work, at: context.now)
        self.tally.deferred += 1
    }

    /// Whether a long reply goes into the log, so that a repeated request gets it. It must fit into its turn's entry.
    private func keepsWhole(_ result: TurnResult, of source: TurnSource, at path: ActorPath, _ slot: LeadSlot) -> Bool {
        let envelope = source.envelope
        guard result.reply.count > keptReplyBytesMax, envelope.message.idempotency != nil, !slot.kind.isSystem
        else { return false }
        var bytes = result.reply.count + result.bodyByteCount + result.nameByteCount(at: path)
        if envelope.replyTo != nil { bytes += result.reply.count + (envelope.callbacks?.onReply?.count ?? 0) }
        if case .arrival(let arrival) = source { bytes += arrival.byteCount }
        return bytes <= LogEntry.proposalBytesMax - Self.entryOverheadMax
    }

    /// Room for the headers of an entry, of a turn and of its message.
    private static let entryOverheadMax = 16 << 10

    /// To an actor that asked, the answer is a message like any other; one that told hears only that its message had no turn.
    mutating func reply(
        to envelope: Envelope, from path: ActorPath, _ outcome: Outcome, isGivenUp: Bool = false, isBuried: Bool = false
    ) -> Letter? {
        if let callbacks = envelope.callbacks {
            let call = if case .reply = outcome { callbacks.onReply } else { callbacks.onError }
            guard envelope.isRequest, let sender = envelope.replyTo else { return nil }
            guard let call else {
                // The replay of a dead letter may still call back.
                guard let life = callbacks.life, callbacks.hasCall, !isBuried else { return nil }
                return Letter(sender, Envelope(closingCallbackOf: life, id: MessageID(using: &self.random)))
            }
            var answer = Envelope(
                callback: call, outcome: outcome, id: MessageID(using: &self.random), sender: path.description,
                trace: envelope.trace)
            (answer.priority, answer.inReplyTo) = (envelope.priority, envelope.message.id)
            answer.callbacks?.life = callbacks.life
            return Letter(sender, answer)
        }
        guard envelope.kind == .ask || envelope.kind == .tell && isGivenUp, let asker = envelope.replyTo else {
            return nil
        }
        let (kind, body): (Envelope.Kind, [UInt8]) =
            switch outcome {
            case .reply(let body): (.reply, body)
            // As much as another node would tell of it: what an actor says of its failure must not break the entry.
            case .failed(let error):
                (.failure, Array(clipped(error.description, toBytes: 2 * Outcome.textBytesMax).utf8))
            }
        let message = Message(id: MessageID(using: &self.random), sender: path.description, body: body)
        return Letter(
            asker,
            Envelope(
                message, kind: kind, priority: envelope.priority, inReplyTo: envelope.message.id,
                reference: envelope.reference, trace: envelope.trace))
    }

    private mutating func commitFirst(
        _ source: TurnSource, at path: ActorPath, over state: PartitionState, in context: LeadContext,
        into effects: inout Effects
    ) {
        switch source {
        case .waiting(let message) where message.isFresh: self.giveBack(message, at: path)
        case .waiting, .ephemeral:
            let error = MeshError(.handlerFailed, "the handler of \(path) asked twice for a commit", accepted: .yes)
            self.failed(.crashed, error, source, at: path, over: state, in: context, into: &effects)
        case .arrival(let arrival): self.rerun(arrival, isEphemeral: false, at: path, isRetry: true)
        }
    }
}

extension MailboxTail.Waiting {
    func consumption(_ outcome: Outcome?) -> Consumption {
        Consumption(
            offset: self.offset, byteCount: self.byteCount, id: self.envelope.message.id,
            key: self.envelope.recordKey, outcome: outcome)
    }
}

extension Envelope {
    /// The outcome to record for repeated requests; nil if none is possible.
    func recorded(_ outcome: Outcome) -> Outcome? {
        let isAsked = self.kind == .ask && self.replyTo == nil
        return isAsked || self.message.idempotency != nil ? outcome.kept : nil
    }
}

extension FailureType {
    /// The handler returned what the log does not take.
    public static let invalidResult = FailureType("invalid_result")

    /// The handler is gone, or cannot be trusted with the state it keeps.
    var endsActivation: Bool { [.crashed, .timeout, .hostLost].contains(self) }
}
