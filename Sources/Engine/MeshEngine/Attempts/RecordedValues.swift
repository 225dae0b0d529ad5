internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import Synchronization

/// Reads the values that an attempt's history lacks, since they did not fit its `ValueRoom`.
struct RecordedValues {
    let attempt: Attempt

    /// The step's end with all of its values, also in a canceled task, which still replays its steps.
    func whole(_ end: StepEnd, of step: RunHistory.Step? = nil) async throws -> StepEnd {
        guard end.isAbridged else { return end }
        let (step, record) = self.attempt.state.withLock { state in
            // The run must not park, nor its replay count as silent, while the function waits for this.
            state.replay.hold()
            return (step ?? state.history.steps[end.key], state.history.record)
        }
        defer {
            self.attempt.change { state in
                state.releaseHold()
                state.replay.noteProgress()
            }
        }
        let reading = Task { () -> StepEnd? in
            guard let step else { return nil }
            return try? await self.attempt.actors.end(of: step, in: self.attempt.id, record)
        }
        guard let whole = await reading.value else {
            self.attempt.abandon()
            throw CancellationError()
        }
        return whole
    }

    /// The history with the values that the run's exchange may need, as far as they fit a conversation.
    func historyWithCalls() async throws -> RunHistory {
        var history = self.attempt.history
        var bytes = 0
        let notes = SessionRun(self.attempt).notes
        guard notes.style != .remembered else { return history }
        let steps = history.steps.values.filter { step in
            step.end?.isAbridged == true && step.start.call.flatMap { notes.calls[$0.id]?.result } == nil
                && ([.tool, .agent, .actor, .remoteAgent, .recall, .toolListing].contains(step.start.kind)
                    || step.reply != nil)
        }
        for step in steps.sorted(by: { $0.index < $1.index }) where bytes < AgentLimits.conversationBytesMax {
            guard let end = step.end else { continue }
            let whole = try await self.whole(end, of: step)
            bytes += whole.result?.bytes.count ?? 0
            history.restore(whole)
        }
        return history
    }
}
