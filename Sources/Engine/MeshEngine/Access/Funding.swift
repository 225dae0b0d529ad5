internal import MeshAPI
package import MeshJournal
internal import MeshRunActors

/// Whose daily budgets a run or a request counts against.
package struct Funding: Sendable {
    /// One daily limit.
    struct Account {
        /// What `TokenBudgets` counts it under. No caller's id has a line feed.
        var id: String
        var name: String
        var limit: Int
        /// Who can raise the limit, and how.
        var raise: String

        var error: AccessError {
            AccessError(
                .budgetExceeded, "\(self.name) has used its \(self.limit) tokens for today",
                hint: "the budget starts again at 00:00 UTC; \(self.raise)",
                retryAfter: .milliseconds(BudgetActor.day - wallClock() % BudgetActor.day))
        }
    }

    private var owner: Payer?
    /// See `RunTags.payer`.
    private var payer: Payer?
    private var user: String?
    private var namespace: String?

    init(_ caller: Caller, user: String?) {
        self.owner = Payer(caller)
        self.user = user
        self.namespace = caller.namespace
    }

    init(_ record: RunRecord) { self.init(record.owner, record.tokensPerDay, record.tags) }
    package init(_ request: RunRequest) { self.init(request.owner, request.tokensPerDay, request.tags) }

    /// The funding of a retry. A caller with a budget also pays for the retry of another's run.
    package init(retrying record: RunRecord, as caller: Caller) {
        self.init(record)
        guard let payer = Payer(caller) else { return }
        if payer.id == self.owner?.id {
            self.owner = payer
        } else if payer.hasBudget {
            self.payer = payer
        }
    }

    private init(_ owner: String?, _ tokensPerDay: Int?, _ tags: RunTags?) {
        self.owner = Payer(owner, tokensPerDay, tags?.userTokensPerDay)
        self.payer = tags?.payer
        self.user = tags?.user
        self.namespace = tags?.namespace
    }

    /// For a request of the same owner.
    package func apply(to request: inout RunRequest) {
        var tags = request.tags ?? RunTags()
        request.tokensPerDay = self.owner?.tokensPerDay
        tags.userTokensPerDay = self.owner?.userTokensPerDay
        if tags.payer?.id != self.payer?.id { tags.firstPayer = tags.firstPayer ?? tags.payer?.id }
        tags.payer = self.payer
        request.tags = tags == RunTags() ? nil : tags
    }

    /// Those that have a limit now.
    func accounts(in mesh: any MeshClient) -> [Account] {
        var accounts: [Account] = []
        for case let stored? in [self.owner, self.payer?.id == self.owner?.id ? nil : self.payer] {
            let payer = stored.current(in: mesh)
            if let limit = payer.tokensPerDay {
                accounts.append(
                    Account(id: payer.id, name: payer.id, limit: limit, raise: payer.raise("tokens_per_day")))
            }
            if let user = self.user, let limit = payer.userTokensPerDay {
                let id = "user\n" + EndUser(user, owner: payer.id).key
                accounts.append(
                    Account(
                        id: id, name: "the user '\(user.prefix(64))'", limit: limit,
                        raise: payer.raise("user_tokens_per_day")))
            }
        }
        if let budget = self.namespace.flatMap({ NamespaceBudget(of: $0, in: mesh) }) {
            accounts.append(budget.account)
        }
        return accounts
    }
}
