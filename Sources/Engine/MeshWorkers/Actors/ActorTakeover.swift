internal import MeshAPI
package import MeshCore

/// Decides whether other code may take over the stored states and rows of an actor type.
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
        for values in StoredValues.all(from: self.current, to: next) { try self.check(values, of: next, by: way) }
    }

    private func check(_ values: StoredValues, of next: ActorContract, by way: Way) throws(MeshError) {
        if let version = next.version, version != self.current.version {
            let isOlder = self.versions.seen.contains(version) && self.isBeforeCurrent(version)
            guard !isOlder, values.migrates == false else { return }
            if values.table == nil, !self.versions.seen.contains(version),
                let migrated = self.versions.incompatible(with: self.current.version).first
            {
                throw self.refusal("has no migrate for the states of version \(migrated)", hint: Self.migrationHint)
            }
        }
        if values.migrates == false { try self.checkWithoutMigration(values.table, of: next, by: way) }
        let place = values.table.map { " of the table '\($0)'" } ?? ""
        let fix = values.table == nil ? Self.migrationHint : "give the actor a new version, and the table a migrate"
        // Code that only lacks fields may be the code from before they were added, and it keeps their keys.
        let mayBeEarlier =
            way == .rollback || way == .worker && (next.version == nil || next.version == self.current.version)
        if let table = values.table, !mayBeEarlier, self.lacksSchema(ofTable: table) {
            throw self.refusal(
                "declares the removed table '\(table)' again, whose schema was too large to keep for a comparison",
                hint: fix + ", or give the table a new name")
        }
        guard let change = values.change else { return }
        if let field = change.dropped, !mayBeEarlier || change.added != nil {
            throw self.refusal("does not read the stored field '\(field.prefix(200))'\(place)", hint: fix)
        }
        if let field = change.required, way != .rollback {
            let stored = values.table == nil ? "states" : "rows"
            throw self.refusal(
                "requires the field '\(field.prefix(200))', which the stored \(stored)\(place) lack",
                hint: "make the field optional, or " + fix)
        }
    }

    /// Throws if the states, or the rows of this table, still need the migration of an earlier version.
    private func checkWithoutMigration(_ table: String?, of next: ActorContract, by way: Way) throws(MeshError) {
        if let table {
            guard let migration = self.versions.tables?.first(where: { $0.name == table })?.migration,
                self.needsMigration(of: migration.version, next, by: way)
            else { return }
            let remnant = migration.dropped.map { "the field '\($0)'" } ?? "an earlier form"
            throw self.refusal(
                "has no migrate for the table '\(table)', whose rows may still have \(remnant)",
                hint: "keep the table's migrate of version \(migration.version) for the rows from before it")
        }
        guard let removal = self.versions.removal, self.needsMigration(of: removal.version, next, by: way) else {
            return
        }
        throw self.refusal(
            "has no migrate, and idle actors may still have the field '\(removal.field)'",
            hint: "keep the migrate of version \(removal.version) for the states from before it")
    }

    private func lacksSchema(ofTable name: String) -> Bool {
        self.current.tables?.contains { $0.name == name } != true
            && self.versions.tables?.first { $0.name == name }?.hasLostSchema == true
    }

    /// A worker of a known version may be returning after a restart, so it is not refused for this.
    private func needsMigration(of migrated: String, _ next: ActorContract, by way: Way) -> Bool {
        guard let version = next.version, way != .rollback else { return false }
        guard self.versions.seen.contains(version) else { return true }
        return way == .deploy && !self.versions.newer(than: version).contains(migrated)
    }

    private func isBeforeCurrent(_ version: String) -> Bool {
        self.versions.newer(than: version).contains { $0 == self.current.version }
    }

    private func refusal(_ reason: String, hint: String) -> MeshError {
        MeshError(.conflict, "this code of the actor \(self.name) \(reason)", hint: hint)
    }
}
