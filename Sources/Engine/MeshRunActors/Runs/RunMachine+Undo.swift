internal import MeshAPI
package import MeshJournal
internal import MeshRuns
internal import MeshStore

// A stopped or failed run may stay open for one more execution: to undo its steps, or to tell its session of them.
extension RunMachine {
    private static let undoTimeout: UInt64 = 3_600_000
    private static let closingTimeout: UInt64 = 300_000

    mutating func noteEffects(of entry: JournalEntry) {
        if case .began(let start) = entry, start.undo != true { return }
        self.record.open?.unsettled.note(entry)
        guard case .ended(let end) = entry else { return }
        if end.undo == true || self.record.undo != nil && end.effects ?? .undone != .undone {
            self.record.open?.hasUndo = true
        }
    }

    /// Returns false if the run can end now.
    mutating func beginUndo(before end: RunEnd) -> Bool {
        guard let open = self.record.open, open.undoing == nil, let cause = self.causeOfUndo(end) else { return false }
        let children = self.record.undo == nil ? [:] : open.waits.byKey.filter { $0.value.child != nil }
        guard open.hasUndo || !children.isEmpty || self.record.earlierRunToUndo != nil else { return false }
        self.dropWaits()
        // The run must hear how its canceled children end.
        self.record.open?.waits.byKey = children
        self.record.open?.waits.canceled = children.keys.sorted()
        if let questions = open.questions { self.settled(questions) }
        if let claim = open.claim { self.turn.notify(claim.host, of: .attempt(self.turn.runID)) }
        self.noteStall(nil, step: nil)
        self.startUndo(endingAs: cause)
        self.dispatch()
        return true
    }

    mutating func startUndo(endingAs end: RunEnd) {
        self.record.open?.ending = .undoing(end)
        self.record.open?.hasUndo = false
        self.record.open?.failures = 0
        self.turn.setTimer("undo", after: Self.undoTimeout, RunActor.Command.undoOverdue)
    }

    /// The undo of an earlier run reads the session that its parent, the later run, is holding.
    mutating func borrowSession() {
        guard let gate = self.record.open?.gates.next, self.record.parent?.gates.contains(gate.path) == true else {
            return
        }
        let history = self.record.history ?? 0
        self.record.open?.gates.admitted = 1
        self.record.open?.gates.history = history
    }

    mutating func giveUpUndo(because reason: String) {
        guard self.record.open?.undoing != nil, self.record.open?.closing == nil else { return }
        self.finish(RunEnd(status: .failed, error: AgentError(.undoFailed, reason)))
    }

    /// The run ends as it was stopped, and says what it has not undone. An undo that has succeeded reports `canceled`.
    mutating func endUndo(_ end: inout RunEnd) -> ChildEffects? {
        guard let open = self.record.open else { return nil }
        guard let cause = open.undoing ?? self.causeOfUndo(end) else {
            let hasEarlier = self.record.earlierRunToUndo != nil
            guard end.status == .completed else {
                return hasEarlier ? .partlyUndone : self.record.lineage?.undone.map { _ in .undone }
            }
            // The parent's undo must also name a step that was interrupted, although the function went on.
            let hasEffects = open.hasUndo || !open.unsettled.keys.isEmpty || hasEarlier
            return hasEffects && self.record.undo != nil ? .undoable(run: self.turn.runID) : nil
        }
        if let earlier = self.record.lineage?.undoable, self.record.earlierRunToUndo == nil {
            RunWarning(
                at: nil, "an undo ends at continue_as_new, so run \(earlier) and those before it were not undone"
            )
            .add(to: &self.record.warnings)
        }
        let failure = open.undoing == nil || end.error == .canceled ? nil : end.error
        if open.undoing != nil {
            self.turn.cancelTimer("undo")
            end.status = cause.status
            end.error = cause.error
            end.failedStep = cause.failedStep
        }
        let problems = [failure?.message, open.unsettled.report].compactMap(\.self)
        guard !problems.isEmpty else {
            return open.undoing == nil && self.record.lineage?.undone == nil ? nil : .undone
        }
        let message = "not every step was undone: " + problems.joined(separator: "; ")
        for key in open.unsettled.keys {
            RunWarning(at: key, "step \(key) was interrupted and not undone; it may have taken effect")
                .add(to: &self.record.warnings)
        }
        if failure == nil, cause.error != nil {
            // Callers still get the code that they catch.
            end.error?.message += " (\(message))"
        } else {
            // Clients take `undo_failed` for a cancel that has failed.
            end.error = AgentError(
                failure == nil && cause.status == .canceled ? .outcomeUnknown : .undoFailed,
                message + (cause.error.map { " (the run had failed: \($0.message.prefix(400)))" } ?? ""),
                hint: "'meshnode runs show \(self.turn.runID)' lists the steps; undo the rest by hand",
                details: failure?.details)
        }
        if end.status == .completed { end.status = .failed }
        return .partlyUndone
    }

    /// Nil if the run keeps its effects when it ends like this.
    private func causeOfUndo(_ end: RunEnd) -> RunEnd? {
        guard let open = self.record.open, !self.settings.isEphemeral else { return nil }
        // A run that a gate has refused cannot execute anything.
        guard open.stop == nil, end.status == .failed, self.record.undo != nil, open.gates.next == nil else {
            return open.stop
        }
        return RunEnd(status: .failed, error: end.error, failedStep: end.failedStep)
    }

    // MARK: Closing

    /// A run that ends without its attempt stays open for one more, which only builds the exchange from the journal.
    /// Returns false if the run can end now.
    mutating func beginClosing(before end: RunEnd) -> Bool {
        guard let open = self.record.open, self.mayClose, open.gates.admitted > 0, self.record.journal.count > 1 else {
            return false
        }
        self.close(as: end)
        return true
    }

    /// Like a cancel, but a run that has not begun keeps its place in the queue, and then adds its message.
    mutating func interrupt() {
        guard let open = self.record.open, self.mayClose, open.ending == nil, self.record.journal.count == 1 else {
            return self.cancel()
        }
        let end = RunEnd(status: .canceled)
        self.record.open?.ending = .stopping(end)
        self.close(as: end)
    }

    private var mayClose: Bool {
        guard let open = self.record.open, open.closing == nil, open.hold == nil, open.isScheduled else { return false }
        return self.record.session != nil && self.record.isAside != true && self.record.lineage?.next == nil
    }

    private mutating func close(as end: RunEnd) {
        self.dropWaits()
        if let questions = self.record.open?.questions { self.settled(questions) }
        self.noteStall(nil, step: nil)
        guard var open = self.record.open else { return }
        if let claim = open.claim { self.turn.notify(claim.host, of: .attempt(self.turn.runID)) }
        for gate in self.enteredGates where !gate.isSession { self.turn.leave(gate) }
        open.gates = OpenRun.Gates(
            all: Array(open.gates.all.prefix(1)), admitted: min(1, open.gates.admitted), history: open.gates.history)
        open.closing = end
        open.failures = 0
        open.needsWorker = false
        self.record.open = open
        self.turn.cancelTimer("stop")
        if open.gates.admitted > 0 { self.dispatchClosing() }
    }

    mutating func dispatchClosing() {
        self.turn.setTimer("stop", after: Self.closingTimeout, RunActor.Command.stopOverdue)
        self.dispatch()
    }

    /// No node could build the exchange, as when a large one does not fit on a full disk. The model is told of the gap.
    mutating func giveUpClosing() {
        guard var end = self.record.open?.closing, self.record.open?.gates.admitted != 0 else { return }
        let text =
            "[A turn of this conversation has ended, and could not be stored. Its tool calls may have taken effect.]"
        let exchange = Exchange(
            run: self.turn.runID, messages: [ExchangeMessage(ChatMessage(.user, text), mark: .note)])
        RunWarning(at: nil, "its messages could not be added to its session").add(to: &self.record.warnings)
        end.change = EntryChange(body: nil)
        self.finish(end, exchange: [JSON.encode(exchange)])
    }
}

extension RunStall {
    package static let beforeUndo = RunStall(at: nil, "the code does not reach the steps that it must undo")
}
