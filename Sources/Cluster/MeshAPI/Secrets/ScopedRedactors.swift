/// The secrets of the whole node, and those that apply only within a scope. A redactor is built at its first use.
struct ScopedRedactors {
    private var common: Set<String> = []
    private var scoped: [String: Set<String>] = [:]
    private var ofNode = Redactor()
    /// The key nil stands for all scopes together.
    private var built: [String?: Redactor] = [:]

    mutating func set(common: Set<String>, redactor: Redactor) {
        self.common = common
        self.ofNode = redactor
        self.built = [:]
    }

    mutating func add(_ secrets: [String], to scope: String) {
        guard !secrets.allSatisfy({ self.scoped[scope]?.contains($0) == true }) else { return }
        self.scoped[scope, default: []].formUnion(secrets)
        self.built = [:]
    }

    mutating func redactor(in scope: String?) -> Redactor {
        guard let scope, let own = self.scoped[scope] else { return self.ofNode }
        return self.redactor(for: scope) { own }
    }

    mutating func redactorOfAllScopes() -> Redactor {
        guard !self.scoped.isEmpty else { return self.ofNode }
        return self.redactor(for: nil) { [scoped = self.scoped] in Set(scoped.values.joined()) }
    }

    private mutating func redactor(for key: String?, adding secrets: () -> Set<String>) -> Redactor {
        if let known = self.built[key] { return known }
        let redactor = Redactor(self.common.union(secrets()))
        self.built[key] = redactor
        return redactor
    }
}
