internal import MeshAPI
package import MeshCore

/// Decides whether other code may take over the stored states of an actor type.
package struct ActorTakeover {
    package enum Way { case worker, deploy, rollback }

    private static let migrationHint = "give the actor a new version with a migrate"

    private let name: String
    private let current: ActorContract
    private let versions: ActorVersions

    /// Nil for an actor without methods, whose state has neither a schema nor migrations.
    package init?(of stored: WorkerActorSpec) {
        guard let contract = stored.contract, contract.methods != nil else { return nil }
        self.name = stored.name
        self.current = contract
        self.versions = stored.versions ?? ActorVersions()
    }

    /// Why this version cannot use the states of the current one. Nil if it can.
    package func obstacle(to version: String?) -> String? {
        // A version that the mesh has yet to see will be the newest.
        if let version, !self.versions.seen.contains(version) { return nil }
        let incompatible = self.versions.incompatible(with: version)
        guard let current = self.current.version, incompatible.contains(current) else { return nil }
        let older = version.map { "version \($0)" } ?? "code without a version"
        return
            "version \(incompatible[0]) of the actor \(self.name) may have migrated states, which \(older) cannot read; "
            + "the messages of those actors wait under it"
    }

    /// Throws if the code would hide a stored value, or could not load one.
    package func check(_ next: ActorContract, by way: Way) throws(MeshError) {
        if let obstacle = self.obstacle(to: next.version) {
            // Such code refuses the states that it cannot read. A rollback reports that, and can be forced.
            guard way == .deploy, next.methods != nil else { return }
            throw MeshError(
                .conflict, obstacle,
                hint: "give this code a new version whose migrate converts the states back, or roll back with --force")
        }
        if let version = next.version, version != self.current.version {
            let isOlder = self.versions.seen.contains(version) && self.isBeforeCurrent(version)
            guard !isOlder, next.migrates == false else { return }
            if !self.versions.seen.contains(version),
                let migrated = self.versions.incompatible(with: self.current.version).first
            {
                throw self.refusal("has no migrate for the states of version \(migrated)", hint: Self.migrationHint)
            }
        }
        if let removal = self.versions.removal, self.lacksMigration(next, of: removal, by: way) {
            throw self.refusal(
                "has no migrate, and idle actors may still have the field '\(removal.field)'",
                hint: "keep the migrate of version \(removal.version) for the states from before it")
        }
        guard let old = self.current.stateSchema, let new = next.stateSchema else { return }
        let change = StateSchemaChange(from: old, to: new)
        // Code that only lacks fields may be the code from before they were added, and it keeps their keys.
        let mayBeEarlier =
            way == .rollback || way == .worker && (next.version == nil || next.version == self.current.version)
        if let field = change.dropped, !mayBeEarlier || change.added != nil {
            throw self.refusal("does not read the stored field '\(field.prefix(200))'", hint: Self.migrationHint)
        }
        if let field = change.required, way != .rollback {
            throw self.refusal(
                "requires the field '\(field.prefix(200))', which the stored states lack",
                hint: "make the field optional, or " + Self.migrationHint)
        }
    }

    /// A worker of a known version may be returning after a restart, so it is not refused for this.
    private func lacksMigration(_ next: ActorContract, of removal: ActorVersions.Removal, by way: Way) -> Bool {
        guard let version = next.version, next.migrates == false, way != .rollback else { return false }
        guard self.versions.seen.contains(version) else { return true }
        return way == .deploy && !self.versions.newer(than: version).contains(removal.version)
    }

    private func isBeforeCurrent(_ version: String) -> Bool {
        self.versions.newer(than: version).contains { $0 == self.current.version }
    }

    private func refusal(_ reason: String, hint: String) -> MeshError {
        MeshError(.conflict, "this code of the actor \(self.name) \(reason)", hint: hint)
    }
}
