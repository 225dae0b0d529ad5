internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshWorkers

// Keeps a stopped run in its session, and under its `max_concurrency`, while its worker still executes its code.
extension WorkerExecution {
    private static let lingerMax = Duration.seconds(60)
    /// A worker that sends no `busy` in so many reads in a row has stopped, or is frozen.
    private static let silentReadsMax = 3

    /// A worker cannot interrupt a thread, so it sends `busy` after the `stop` until that has returned.
    func awaitEndOfCode() async {
        let isGated = self.attempt.record.open?.gates.all.contains { $0.rate == nil } == true
        guard isGated, self.attempt.isStopping, self.channel.hasDiagnostics else { return }
        let (attempt, deadline) = (self.attempt, ContinuousClock.now + Self.lingerMax)
        var silentReads = 0
        while silentReads < Self.silentReadsMax, !attempt.isClosed {
            guard await self.lastLines().contains(where: Self.isBusy) else {
                silentReads += 1
                continue
            }
            guard ContinuousClock.now < deadline else {
                return await attempt.warn(
                    "the code still executed \(Self.lingerMax) after the run was stopped, and may overlap the next run")
            }
            silentReads = 0
            // The body is no wait, so this only extends the lease, before whose end the run actor does not end the run.
            // A `renew` would be declined. The caller's task is canceled.
            _ = try? await Task {
                try await attempt.send(.cancelWait(attempt: attempt.number, key: WorkerFrame.body))
            }.value
        }
    }

    private static func isBusy(_ line: [UInt8]) -> Bool {
        if case .frame(.busy)? = try? WorkerLine(line) { true } else { false }
    }
}
