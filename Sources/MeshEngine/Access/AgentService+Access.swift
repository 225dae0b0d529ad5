internal import MeshAPI
internal import MeshCore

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
        // The routes for files admit only the namespace's own agents, whose workers see those files anyway.
        let isServing = admitsWorkers && [.worker, .admin].contains(self.caller.role)
        if let namespace = self.caller.namespace, !isServing, self.namespaces.namespace(ofOwner: owner) != namespace {
            throw AccessError(
                .forbidden, "the owner must be a caller of the namespace \(namespace)",
                hint: "an admin without a namespace can name any owner")
        }
        var service = self
        service.caller.id = owner.isEmpty ? nil : owner
        return service
    }

    /// Throws `notFound` if the caller may not use the name, whether or not such an agent exists.
    public func checkMayUse(_ agent: String) throws {
        guard !self.mayUse(agent) else { return }
        var error = MeshError.noAgent(agent)
        if let namespace = self.caller.namespace {
            error.message += " in the namespace \(namespace), or shared with it"
        }
        throw error
    }

    /// Throws if the caller has used up today's tokens. Only a caller with a budget waits for the mesh.
    public func checkBudget() async throws {
        guard let owner = self.caller.id, let limit = self.caller.tokensPerDay,
            try await self.budgets.used(by: owner) >= limit
        else { return }
        throw TokenBudgets.error(owner, limit)
    }

    /// Nil unless the caller has a budget.
    public func tokensUsedToday() async throws -> Int? {
        guard let owner = self.caller.id, self.caller.tokensPerDay != nil else { return nil }
        return try await self.budgets.used(by: owner)
    }

    /// Counts tokens that were used outside a run against the caller's budget, also in a canceled task.
    public func charge(tokens: Int) async {
        guard let owner = self.caller.id, self.caller.tokensPerDay != nil else { return }
        _ = await self.budgets.charge(tokens, to: owner)
    }

    /// The agent's definition, with an error that names no agent outside the caller's patterns.
    func definition(of name: String) throws -> (agent: Agent, stored: StoredAgent) {
        try self.checkMayUse(name)
        return try self.catalog.find(name, in: self.actors.mesh, suggesting: { self.mayUse($0) })
    }

    func maySee(_ record: RunRecord) -> Bool {
        guard self.caller.sees(namespace: record.tags?.namespace) else { return false }
        guard self.caller.role != .approver || record.open?.questions != nil else { return false }
        return self.caller.maySee(runOf: record.agent, owner: record.owner)
    }

    /// Where the caller's session of this name is.
    func path(ofSession session: String, agent: String) throws -> ActorPath {
        try self.checkMayUse(agent)
        return try Self.path(ofSession: session, agent: agent, owner: self.caller.id)
    }
}

/// A different digest for each owner. Without an owner it is unchanged.
package func scoped(_ id: String, to owner: String?) -> String { owner.map { digest("owner", $0, id) } ?? id }
