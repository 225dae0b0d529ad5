internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

// How the further try of a call continues the child of an earlier try in the same run. `ChildRetry` does the rest.
extension Attempt {
    package var supportsCurrentFormats: Bool {
        self.service.settings.isEphemeral || self.service.engine.mesh.supports(.currentFormats)
    }

    package func keysOfEffects(among keys: [String]) async throws -> Set<String> {
        try await self.refreshOrAbandon()
        let steps = self.withHistory { history in keys.compactMap { history.steps[$0] } }
        // A child that is still stopping has not reported its effects.
        return Set(TriedStep.all(of: steps).filter { $0.last.end == nil || $0.hasEffect }.map(\.last.start.key))
    }

    /// Gives a new call the child of its latest earlier try. Returns an end if no child must execute.
    func link(_ start: inout StepStart, toTries keys: [String]) async throws -> StepEnd? {
        guard !keys.isEmpty, !self.isDryRun, self.recordedStep(at: start.key) == nil else { return nil }
        if planted(.freshChild) { return nil }
        guard let earlier = try await self.latestTry(among: keys) else { return nil }
        // A fork starts the children that it does not keep from their beginning.
        guard earlier.hasSucceeded || earlier.start.facts?.isBorrowed != true else { return nil }
        if self.supportsCurrentFormats { start.facts?.earlierTry = earlier.start.key }
        // A retry of this run has found the step's own child.
        guard start.earlierChild == nil else { return nil }
        guard start.isSameCall(as: earlier.start) else {
            guard TriedStep.all(of: [earlier])[0].hasEffect, start.facts?.isSettled != true else { return nil }
            let error = AgentError(
                .outcomeUnknown, "an earlier try of \(start.title) had another input, and may have taken effect",
                hint: Settlement.hint(for: start.key, in: self.id))
            return try await self.answer(&start, with: StepEnd(key: start.key, error: error))
        }
        if planted(.assumedChild) { return try await self.answer(&start, with: StepEnd(key: start.key)) }
        guard earlier.hasSucceeded, let stored = earlier.end else {
            start.resumeChild(of: earlier)
            return nil
        }
        var end = try await self.values.whole(stored)
        // The cost and the undo stay with the earlier step.
        (end.key, end.record, end.blob) = (start.key, nil, nil)
        (end.usage, end.model, end.isUnpriced, end.effects) = (nil, nil, nil, nil)
        return try await self.answer(&start, with: end)
    }

    /// Passes over the calls that were refused or never began, and waits for a child that is still stopping.
    private func latestTry(among keys: [String]) async throws -> RunHistory.Step? {
        try await self.refreshOrAbandon()
        let steps = self.withHistory { history in keys.compactMap { history.steps[$0] } }
        guard var step = steps.last(where: { $0.start.kind == .agent && ($0.calledRun != nil || $0.hasSucceeded) })
        else { return nil }
        if step.end == nil { step.end = try await self.wait(step.start) { throw CancellationError() } }
        return step
    }

    /// Records the call without a child.
    private func answer(_ start: inout StepStart, with end: StepEnd) async throws -> StepEnd {
        _ = try await self.knownStep(start)
        start.markWait()
        return try await self.inTurn(start) { start in
            try await self.record(start, end)
            self.inbox.invalidate()
            return end
        }
    }
}
