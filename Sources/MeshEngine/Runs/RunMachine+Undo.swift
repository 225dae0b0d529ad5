internal import MeshAPI
internal import MeshRuns
internal import MeshStore

// A stopped run with steps that can be undone stays open for one more execution, which undoes them.
extension RunMachine {
    private static let undoTimeout: UInt64 = 3_600_000

    /// Returns false if the run can end now.
    mutating func beginUndo() -> Bool {
        guard let open = self.record.open, let stop = open.stop, open.hasUndo, !self.settings.isEphemeral
        else { return false }
        if let questions = open.questions { self.settled(questions) }
        if let claim = open.claim { self.turn.notify(claim.host, of: .attempt(self.turn.runID)) }
        self.noteStall(nil, step: nil)
        self.record.open?.ending = .undoing(stop)
        self.record.open?.hasUndo = false
        self.record.open?.failures = 0
        self.turn.setTimer("undo", after: Self.undoTimeout, RunActor.Command.undoOverdue)
        self.dispatch()
        return true
    }

    mutating func giveUpUndo(because reason: String) {
        guard self.record.open?.undoing != nil else { return }
        self.finish(RunEnd(status: .failed, error: AgentError(.undoFailed, reason)))
    }

    /// The run ends as it was stopped. An undo that has succeeded reports `canceled`.
    mutating func endUndo(_ end: inout RunEnd) {
        guard let stop = self.record.open?.undoing else { return }
        self.turn.cancelTimer("undo")
        let failure = end.error.flatMap { $0 == .canceled ? nil : $0 }.map {
            AgentError(
                .undoFailed, "not every step was undone: \($0.message)",
                hint: "'meshnode runs show \(self.turn.runID)' lists the steps; undo the rest by hand",
                details: $0.details)
        }
        (end.status, end.error) = (stop.status, failure ?? stop.error)
    }
}

extension RunStall {
    static let beforeUndo = RunStall(at: nil, "the code does not reach the steps that it must undo")
}
