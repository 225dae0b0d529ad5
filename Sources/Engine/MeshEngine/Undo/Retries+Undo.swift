internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

// How a cancel undoes a run that has failed.
extension Retries {
    /// A run that has ended never opens again. So a successor gets its whole journal, and is canceled before it begins.
    ///
    /// Returns false if neither the run nor its failed child has a step to undo.
    func undo(failed run: RunHistory) async throws -> Bool {
        guard run.status == .failed, run.end?.error?.has(.undoFailed) != true, run.record.undoneRun == nil,
            !run.steps.values.contains(where: { $0.start.kind == .undo })
        else { return false }
        let hasUndoneChild = try await self.undoChild(thatFailed: run)
        guard hasUndoneChild || run.steps.values.contains(where: { $0.end?.undo == true }) else { return false }
        let history = try await self.source(run.id, from: nil).history
        let copy = Copy(
            id: self.id(ofRetryOf: history.id), parent: nil, origin: history.record.lineage?.origin ?? history.id,
            takesOver: true, funding: Funding(retrying: history.record, as: self.caller))
        let path = SystemPath.run(copy.id)
        do {
            let lineage = try RetryPlan(history, RetryRequest()).lineage(of: copy.id)
            let request = try await self.request(for: copy, of: history, lineage: lineage)
            try await self.hold(request, as: copy.id, of: history, signals: [])
            try await JournalCopy(of: history, to: copy.id, takesOver: true, through: self.actors).write(
                history.orderedSteps.filter { $0.start.key != WorkerFrame.body }, notes: history.notes,
                table: RetryPlan.rows(leftBy: history))
            _ = try await self.actors.call(path, RunActor.Command.cancel, as: Ignored.self)
        } catch {
            _ = try? await self.actors.call(path, RunActor.Command.discard, as: Ignored.self)
            throw error
        }
        let handOver = RunActor.Command.handOver(to: copy.id, progress: history.record.progress)
        if try await !self.actors.call(SystemPath.run(history.id), handOver, as: Bool.self).answer {
            // Another cancel or a retry was faster, and the run passes this on to it.
            _ = try await self.actors.call(SystemPath.run(history.id), RunActor.Command.cancel, as: Ignored.self)
        }
        return true
    }

    /// A cancel just before the failure would have reached that child too. Returns whether it had steps to undo.
    private func undoChild(thatFailed run: RunHistory) async throws -> Bool {
        guard let step = run.end?.failedStep.flatMap({ run.steps[$0] }), !step.hasSucceeded,
            let first = step.start.child, case let child = try await self.service.latest(of: first),
            try await self.service.record(of: child)?.status == .failed
        else { return false }
        let end = try await self.service.cancel(child).end
        guard end?.status == .canceled, let error = end?.error, error.has(.undoFailed) else {
            return end?.status != .failed
        }
        throw MeshError(
            .conflict, "the child \(step.start.key) of run \(run.id) has steps left: \(error.message.prefix(400))",
            hint: "undo those by hand, and cancel the run again for its own steps")
    }
}
