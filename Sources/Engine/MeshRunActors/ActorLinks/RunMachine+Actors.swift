internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshMailboxes
internal import MeshRuns
internal import MeshStore

extension RunMachine {
    /// The turn that passes a reply on must have room for its ticket too.
    private static let replyBytesMax = Message.bodyBytesMax - (4 << 10)

    mutating func send(_ message: ActorMessage, at key: String) {
        guard let path = try? ActorPath(message.path) else { return }
        var sending = TurnAnswer.Sending(to: path, message.body.bytes)
        sending.trace = self.record.trace?.traceparent(of: key)
        if message.waits {
            let ticket = JSON.encode(ActorMessage.Ticket(step: key, created: self.record.created))
            sending.callbacks = Callbacks(onReply: ticket, onError: ticket, senderWaits: true)
        } else {
            sending.start = message.delay.map(TurnAnswer.When.after)
            sending.life = message.timeout.map { $0 + (message.delay ?? 0) }
        }
        self.turn.answer.sendings.append(sending)
        guard message.waits, let timeout = message.timeout else { return }
        let error = AgentError(
            .stepTimeout, "the actor did not answer within \(Duration.milliseconds(timeout))",
            hint: "it still gets the message; 'meshnode actors --stuck' lists the actors that cannot go on"
        ).withUnknownOutcome().warningOfEffect
        let end = RunActor.Command.waitEnded(StepEnd(key: key, error: error))
        self.turn.setTimer(Self.timer(ofSleep: key), after: timeout, end)
    }

    /// False once a cancel, a timeout or the run's end has closed the step.
    func awaits(_ ticket: ActorMessage.Ticket) -> Bool {
        ticket.created == self.record.created && self.record.open?.waits.byKey[ticket.step] == .actor
    }

    mutating func receive(_ outcome: Outcome, for ticket: ActorMessage.Ticket) {
        guard self.awaits(ticket) else { return }
        guard case .reply(let body) = outcome, body.count > AgentLimits.inlineBytesMax else {
            return self.endWait(StepEnd(of: outcome, at: ticket.step, in: self.record))
        }
        guard body.count <= Self.replyBytesMax else {
            let error = AgentError(
                .tooLarge, "the actor's reply has \(body.count) bytes; the limit for a run is \(Self.replyBytesMax)")
            return self.endWait(StepEnd(key: ticket.step, error: error.withUnknownOutcome().warningOfEffect))
        }
        self.turn.answer.sendings.append(
            TurnAnswer.Sending(callback: JSON.encode(ticket), outcome: outcome, to: SystemPath.relay(self.turn.runID)))
    }
}
