internal import MeshAPI
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

// For a worker that hands out outcomes in the journal's order.
extension WorkerExecution {
    var order: OutcomeOrder? { self.attempt.state.withLock { $0.replay.order } }

    /// Returns the notes that follow the frame.
    func beginOrder(in frame: inout NodeFrame.Run) -> ArraySlice<ReplayNote> {
        let history = self.attempt.history
        let engine = self.attempt.service.engine
        let executesSteps = !self.attempt.isDryRun && history.record.open?.undoing == nil
        guard self.channel.isOrdered, !engine.settings.isEphemeral,
            let recorded = RecordedOrder(history, executesSteps: executesSteps)
        else { return [] }
        let order = OutcomeOrder(after: recorded, of: history, on: self.channel)
        self.attempt.state.withLock { $0.replay.order = order }
        frame.order = recorded
        return history.notes.prefix(recorded.notes)
    }

    /// Stalls the run if the worker lacks a feature that its notes require. That worker would give its steps other keys.
    func stallIfWorkerLacksFeature() async throws {
        let required = self.attempt.history.notes.flatMap(\.events).compactMap { $0["requires"]?.string }
        guard let feature = required.first(where: { !self.channel.features.contains($0) }) else { return }
        self.attempt.note(
            RunStall(
                at: nil, "the run needs a worker with the feature '\(feature.prefix(32))'; upgrade this worker's SDK"))
        try await self.attempt.suspend()
    }

    /// False if the attempt has ended.
    func record(_ events: [JSONValue]) async -> Bool {
        guard self.order?.isExact == true, !self.attempt.isDryRun,
            self.attempt.state.withLock({ $0.replay.stall == nil })
        else { return true }
        // The frames behind the note may end the wait that the run would park for.
        self.attempt.state.withLock { $0.replay.held += 1 }
        defer { self.attempt.state.withLock { $0.replay.held -= 1 } }
        // The event of a cancel has what the step changed in its arguments.
        let events = events.map { $0["data"]?["changes"] == nil ? $0 : Secrets.redactor.redact($0) }
        return (try? await self.attempt.record(ReplayNote.start, ReplayNote(events).end)) != nil
    }

    /// Gives a position to the error of a request that was refused before it became a step.
    func recordRefusal(_ error: any Error, of key: String) async {
        guard self.attempt.recordedEnd(of: key) == nil, !Task.isCancelled, !self.attempt.isDryRun else { return }
        guard await self.attempt.refresh() else { return self.attempt.abandon() }
        guard self.attempt.recordedEnd(of: key) == nil else { return }
        _ = try? await self.attempt.execute(StepStart(key: key, kind: .refused), mode: .lazy) { _ in throw error }
    }
}
