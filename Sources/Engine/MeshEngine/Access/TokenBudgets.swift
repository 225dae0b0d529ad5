internal import MeshAPI
package import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// Counts the tokens that each caller, end user or namespace with a budget has used today, in the whole mesh.
struct TokenBudgets: Sendable {
    /// The client for the node's mesh, also in an ephemeral run.
    let actors: ActorClient

    func used(by account: String) async throws -> Int {
        try await self.actors.call(SystemPath.budget(digest(account)), BudgetActor.Command.read).answer
    }

    /// The error of a budget that is used up. It waits for the mesh only if there is a budget.
    func refusal(of funding: Funding) async throws -> AccessError? {
        for account in funding.accounts(in: self.actors.mesh) where try await self.used(by: account.id) >= account.limit
        {
            return account.error
        }
        return nil
    }

    /// Returns the error of a budget that is exceeded now. Cancellation does not interrupt it.
    func charge(_ tokens: Int, to funding: Funding) async -> AccessError? {
        var exceeded: AccessError?
        for account in funding.accounts(in: self.actors.mesh) {
            let command = BudgetActor.Command.charge(tokens: tokens, id: String(randomID().prefix(12)))
            let path = SystemPath.budget(digest(account.id))
            let total = try? await Task { try await self.actors.call(path, command, as: Int.self) }.value.answer
            if total ?? 0 > account.limit { exceeded = account.error }
        }
        return exceeded
    }
}

/// The daily token budgets of the caller, its end users and its namespace.
package struct Budgets: CallerService {
    package let service: AgentService

    private var mesh: any MeshClient { self.engine.budgets.actors.mesh }

    /// Throws if one of the budgets is used up.
    package func check(_ funding: Funding) async throws {
        if let error = try await self.engine.budgets.refusal(of: funding) { throw error }
    }

    /// The same for the caller and an end user.
    package func checkBudget(of user: String?) async throws { try await self.check(Funding(self.caller, user: user)) }

    /// The same for a run that the caller is about to start.
    package func checkBudget(for start: RunStart) async throws {
        try await self.check(Funding(self.service.request(for: start, checksInput: false)))
    }

    package func hasBudget(for user: String?) -> Bool {
        !Funding(self.caller, user: user).accounts(in: self.mesh).isEmpty
    }

    /// Counts tokens that were used outside a run.
    package func charge(tokens: Int, for user: String?) async {
        _ = await self.engine.budgets.charge(tokens, to: Funding(self.caller, user: user))
    }

    /// Nil unless the caller has a budget.
    package func tokensUsedToday() async throws -> Int? {
        guard let owner = self.caller.id, self.caller.tokensPerDay != nil else { return nil }
        return try await self.engine.budgets.used(by: owner)
    }

    /// The caller's own, or that of the API key with this `Caller.id` if the caller may see its usage.
    package func ofKey(_ id: String?) async throws -> KeyBudget? {
        var payer = Payer(self.caller)
        if let id, id != self.caller.id {
            guard self.caller.seesOthers, self.caller.sees(namespace: self.service.namespaces.namespace(ofOwner: id))
            else { return nil }
            payer = Payer(id, nil, nil)?.current(in: self.mesh)
        }
        guard let payer, let limit = payer.tokensPerDay else { return nil }
        let used = try await self.engine.budgets.used(by: payer.id)
        return KeyBudget(key: payer.id, tokensPerDay: limit, used: used, left: max(0, limit - used))
    }

    /// Those that the caller may see, by name: that of its namespace, or all for an admin or an observer without one.
    package func ofNamespaces(only name: String?) async throws -> [NamespaceBudget.View] {
        guard self.caller.namespace != nil || self.caller.seesOthers else { return [] }
        var views: [NamespaceBudget.View] = []
        for budget in self.mesh.definitions(ofKind: NamespaceBudget.kind).compactMap(NamespaceBudget.init)
        where self.caller.sees(namespace: budget.namespace) && budget.namespace == name ?? budget.namespace {
            let used = try await self.engine.budgets.used(by: budget.account.id)
            views.append(
                NamespaceBudget.View(
                    namespace: budget.namespace, tokensPerDay: budget.tokensPerDay, used: used,
                    left: max(0, budget.tokensPerDay - used)))
        }
        return views.sorted { $0.namespace < $1.namespace }
    }
}

/// What a usage report shows of a caller's own budget.
package struct KeyBudget: Codable, Sendable {
    package var key: String
    package var tokensPerDay: Int
    package var used: Int
    package var left: Int

    private enum CodingKeys: String, CodingKey {
        case key
        case tokensPerDay = "tokens_per_day"
        case used = "tokens_used_today"
        case left = "tokens_left_today"
    }
}
