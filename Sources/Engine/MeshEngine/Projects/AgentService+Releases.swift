internal import MeshJournal
internal import MeshWorkers

extension AgentService {
    /// The agent as the version of the calling run has defined it. Nil if the current definition applies.
    ///
    /// A pin, and a definition that was applied over the project's, also apply to the runs of earlier versions.
    func deployed(inPlaceOf current: (agent: Agent, stored: StoredAgent)) throws -> (agent: Agent, stored: StoredAgent)?
    {
        guard let release = self.release, let latest = current.stored.release, latest.project == release.project,
            latest.version != release.version, current.agent.deployment?.pinned == nil,
            let stored = self.settings.releases?.agent(current.agent.contract.name, of: release)
        else { return nil }
        var agent = try self.catalog.load(stored)
        // All versions of an agent share its queues.
        agent.concurrencyMax = current.agent.concurrencyMax
        agent.flowControl = current.agent.flowControl
        agent.holdsSlot = current.agent.holdsSlot
        return (agent, stored)
    }
}

extension Attempt {
    /// The service for what the run calls. It has the rights of the run's owner, and the agents of the run's version.
    var ownersService: AgentService {
        let record = self.record
        var service = self.service.engine.service(forOwnerOf: record)
        service.release = self.service.engine.release(of: record)
        return service
    }

    /// Must precede the use of `ownersService`.
    func loadRelease() async throws {
        guard let release = self.service.engine.release(of: self.record) else { return }
        try await self.service.settings.releases?.manifest(of: release)
    }
}
