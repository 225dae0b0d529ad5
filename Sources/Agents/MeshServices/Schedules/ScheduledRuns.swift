internal import MeshCore
internal import MeshDocuments
package import MeshEngine
internal import MeshJournal
package import MeshPlacement
internal import MeshStore
internal import MeshSupport

/// Checks, finds and starts the runs of schedules.
package struct ScheduledRuns: CallerService {
    package let service: AgentService

    /// Throws what a start would refuse now.
    ///
    /// - Parameter pending: definitions that are applied together with the schedule.
    package func check(_ run: ScheduledRun, of schedule: String, beside pending: [ActorDefinition] = []) throws {
        let start = run.start(of: schedule, created: 0, due: 0)
        // These limits hold also while the agent does not exist.
        _ = try RunTags.of(start)
        let key = AgentCatalog.key(of: run.agent)
        guard let stored = pending.first(where: { $0.name == key }).flatMap(StoredAgent.init) else {
            return try self.service.check(start)
        }
        let violations = try self.service.catalog.load(stored).inputSchema?.violations(in: start.input) ?? []
        guard violations.isEmpty else {
            throw MeshError(
                .invalidArgument,
                "the input breaks the contract of \(run.agent): \(violations.prefix(8).joined(separator: "; "))")
        }
    }

    /// Throws if the key that applied the schedule was revoked, or if a budget of its runs is used up.
    func checkIsFunded(_ run: ScheduledRun, of schedule: String) async throws {
        try run.payer?.checkIsNotRevoked(in: self.engine.mesh)
        try await self.service.budgets.checkBudget(for: run.start(of: schedule, created: 0, due: 0))
    }

    /// The run of a due time, if it has been started.
    package func existing(_ run: ScheduledRun, of schedule: String, created: UInt64, due: UInt64) async throws
        -> String?
    {
        guard let id = run.start(of: schedule, created: created, due: due).id else { return nil }
        return try await self.service.record(of: id) == nil ? nil : id
    }

    package func start(_ run: ScheduledRun, of schedule: String, created: UInt64, due: UInt64) async throws -> String {
        try run.payer?.checkIsNotRevoked(in: self.engine.mesh)
        return try await self.service.start(run.start(of: schedule, created: created, due: due))
    }

    /// The run, or the one that has continued or retried it, if that is open.
    package func openRun(following id: String) async throws -> String? {
        var backoff = PollBackoff(for: .milliseconds(500))
        repeat {
            let latest = try await self.service.latest(of: id)
            if let record = try await self.service.record(of: latest) {
                if record.open != nil { return latest }
                // It may have continued since the first read.
                if try await self.service.latest(of: id) != latest { return latest }
                return nil
            }
            // A successor is named just before it exists. One that stays away was deleted.
            if latest == id { return nil }
        } while try await backoff.wait()
        return nil
    }

    /// Cancels a run, and returns whether it has ended in time. Undoing its steps may take longer.
    package func cancel(_ id: String, within timeout: Duration) async throws -> Bool {
        do { _ = try await withTimeout(timeout) { try await self.service.cancelIfOpen(id) } } catch is TimedOut {
            return false
        }
        return true
    }
}
