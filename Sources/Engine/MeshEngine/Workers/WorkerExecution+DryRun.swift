internal import MeshAPI
internal import MeshCore
package import MeshJournal
internal import MeshRuns
package import MeshWorkers

// Replays an open run on a worker that is being checked. Its attempt executes no step, and sends the run actor nothing.
extension WorkerExecution {
    /// For further frames, once the function has got past the journal.
    private static let settleTime = Duration.milliseconds(50)

    /// Nil if the run would continue.
    package static func dryRun(_ history: RunHistory, on channel: WorkerChannel, in engine: Engine) async throws
        -> RunStall?
    {
        if let stall = history.record.stallOfRetryByPosition { return stall }
        return try await Secrets.within(engine.release(of: history.record)) {
            try await self.stall(replaying: history, on: channel, in: engine)
        }
    }

    private static func stall(replaying history: RunHistory, on channel: WorkerChannel, in engine: Engine) async throws
        -> RunStall?
    {
        let attempt = Attempt(history: history, slot: nil, engine: engine)
        let execution = WorkerExecution(
            RunContext(attempt), of: attempt, contract: AgentContract(name: history.agent), channel: channel)
        defer { execution.cancelSteps() }
        return try await withThrowingTaskGroup(of: RunStall?.self) { group in
            group.addTask {
                guard let outcome = try await execution.serve() else {
                    throw MeshError(.unavailable, "the worker has disconnected")
                }
                return execution.stall(at: outcome)
            }
            group.addTask { try await execution.stallAfterSilence() }
            defer { group.cancelAll() }
            return try await group.next() ?? nil
        }
    }

    private func stallAfterSilence() async throws -> RunStall? {
        while true {
            try await Task.sleep(for: Self.settleTime / 2)
            guard let (replay, changed) = self.attempt.replayProgress else {
                throw MeshError(.unavailable, "the mesh or the worker failed during the check", hint: "check again")
            }
            if let stall = replay.stall { return await StallReport(attempt: self.attempt).completing(stall) }
            let timeout = replay.stoppedKeys.isEmpty ? ReplayCheck.timeouts.others : replay.check?.timeout(for: nil)
            if replay.held == 0, .now - changed >= timeout ?? Self.settleTime { return replay.check?.stall(at: nil) }
        }
    }
}
