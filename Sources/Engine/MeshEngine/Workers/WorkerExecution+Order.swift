internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers

// For a worker that hands out outcomes in the journal's order.
extension WorkerExecution {
    var order: OutcomeOrder? { self.attempt.order }

    /// Returns the notes that follow the frame.
    func beginOrder(in frame: inout NodeFrame.Run) -> ArraySlice<ReplayNote> {
        let history = self.attempt.history
        let engine = self.attempt.service.engine
        let executesSteps = !self.attempt.isDryRun && history.record.open?.undoing == nil
        guard self.channel.isOrdered, !engine.settings.isEphemeral,
            let recorded = RecordedOrder(history, executesSteps: executesSteps)
        else { return [] }
        self.attempt.follow(OutcomeOrder(after: recorded, of: history, on: self.channel))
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

    /// Gives a position to the error of a request that was refused before it became a step.
    func recordRefusal(_ error: any Error, of key: String) async {
        guard self.attempt.recordedEnd(of: key) == nil, !Task.isCancelled, !self.attempt.isDryRun else { return }
        guard await self.attempt.refresh() else { return self.attempt.abandon() }
        guard self.attempt.recordedEnd(of: key) == nil else { return }
        _ = try? await self.attempt.execute(StepStart(key: key, kind: .refused), mode: .lazy) { _ in throw error }
    }
}
