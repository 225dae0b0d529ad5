internal import MeshAPI
package import MeshCore
public import MeshJournal
internal import MeshRuns
internal import MeshStore

// What the service's caller may see. Whatever it may not see does not exist for it.
extension AgentService {
    /// The service with the sessions and the memory of another caller. An empty `owner` names the admin token's, and
    /// nil the caller's own.
    ///
    /// - Parameter admitsWorkers: for files, which a worker reads for the runs that it executes.
    public func viewing(_ owner: String?, admitsWorkers: Bool = false) throws(AccessError) -> AgentService {
        guard let owner, owner != self.caller.id else { return self }
        guard self.caller.seesOthers || admitsWorkers && self.caller.role == .worker else {
            throw AccessError(.forbidden, "only admins and observers may name another owner")
        }
        // The routes for files admit only the namespace's own agents, and then ask `WorkerFileAccess`.
        let isServing = admitsWorkers && [.worker, .admin].contains(self.caller.role)
        if let namespace = self.caller.namespace, !isServing, self.namespaces.namespace(ofOwner: owner) != namespace {
            throw AccessError(
                .forbidden, "the namespace \(namespace) has no owner '\(printable(String(owner.prefix(200))))'",
                hint:
                    "an owner is the name of one of its API keys, or \(namespace)/jwt:SUBJECT; "
                    + "'meshnode cost --by key' lists those with usage"
            )
        }
        var service = self
        service.caller.id = owner.isEmpty ? nil : owner
        return service
    }

    /// For runs of another owner, whose usage the limits of this caller's key must not be measured against.
    package var withoutOwnBudget: AgentService {
        var service = self
        service.caller.tokensPerDay = nil
        service.caller.userTokensPerDay = nil
        return service
    }

    /// The agent's definition, with an error that names no agent outside the caller's patterns.
    package func definition(of name: String) throws -> (agent: Agent, stored: StoredAgent) {
        try self.permissions.checkMayUse(name)
        let current = try self.catalog.find(name, in: self.actors.mesh, suggesting: { self.permissions.mayUse($0) })
        return try self.deployed(inPlaceOf: current) ?? current
    }

    /// Where the caller's session of this name is.
    package func path(ofSession session: String, agent: String) throws -> ActorPath {
        try self.permissions.checkMayUse(agent)
        return try SessionPath.path(ofSession: session, agent: agent, owner: self.caller.id)
    }

    /// Neither an event nor a child may enter such a session, since the ticket's next run would work with what it left.
    package func namesTicket(session: String?, of agent: String) -> Bool {
        guard let session, session.hasPrefix("gitea_") || session.hasPrefix("github_"), session.contains("~") else {
            return false
        }
        return self.actors.mesh.definition(named: AgentCatalog.key(of: agent))?.hasForgeChannel == true
    }

    /// The namespaces of the node's mesh, also in an ephemeral run.
    package var namespaces: Namespaces { Namespaces(self.engine.budgets.actors.mesh) }

    /// The service for the runs of a schedule. A team's schedules are limited to its namespace, and are an owner of their
    /// own: without one they would reach the sessions and the memory of the admin token and of channels.
    package func forSchedule(_ name: String) -> AgentService {
        guard let team = self.namespaces.mesh.definition(named: "schedule/" + name)?.team else { return self }
        var service = self
        service.caller.enter(team, as: "node:schedules")
        return service
    }

    func endUser(_ name: String?) -> EndUser? { name.map { EndUser($0, owner: self.caller.id) } }

    /// `RunStart.user` for a protocol that accepts any text there.
    public func user(_ text: String?) -> String? {
        guard let text, !text.isEmpty else { return nil }
        return EndUser.shortened(text)
    }
}

/// A different digest for each owner. Without an owner it is unchanged.
package func scoped(_ id: String, to owner: String?) -> String { owner.map { digest("owner", $0, id) } ?? id }
