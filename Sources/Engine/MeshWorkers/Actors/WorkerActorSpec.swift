internal import MeshAPI
public import MeshPlacement

/// The stored spec of an actor that workers serve.
public struct WorkerActorSpec: Codable, Sendable {
    /// The handler kind of such actors.
    public static let kind = "worker-actor"

    /// As the worker calls it.
    public var name: String
    /// The `kind: Worker` that registered it.
    public var worker: String?
    /// The namespace of the key that registered it. Only callers and actors of this namespace, or without one, reach
    /// it.
    public var namespace: String?
    /// That of the version which gets new activations. Its `tables` end with those that only earlier code had.
    public var contract: ActorContract?
    public var versions: ActorVersions?

    public init(name: String, worker: String?) {
        self.name = name
        self.worker = worker
    }

    public init?(_ definition: ActorDefinition) {
        guard case .named(Self.kind, let bytes) = definition.handler,
            let spec = try? JSON.decode(Self.self, from: bytes)
        else { return nil }
        self = spec
    }

    /// Whether a version after the one that stored a state, up to the current one, has a migration.
    ///
    /// Without a version and without keys, the actor is new.
    package func isUnmigrated(storedBy version: String?, hasKeys: Bool) -> Bool {
        guard version != nil || hasKeys, let current = self.contract?.version else { return false }
        return self.versions?.migrates(after: version, through: current) == true
    }

    /// Adds the tables of the stored contract that this one lacks.
    ///
    /// Their rows stay stored, so code that declares such a table again is compared with its last schema. A table is
    /// only marked if the spec would become too large to store, since no change of the code could then make it fit.
    package mutating func keepRemovedTables(of stored: ActorContract?) {
        guard self.contract?.methods != nil else { return }
        for table in stored?.tables ?? [] {
            let tables = self.contract?.tables ?? []
            if tables.contains(where: { $0.name == table.name }) { continue }
            var next = self
            next.contract?.tables = tables + [table]
            if JSON.encode(next).count <= ActorDefinition.specBytesMax {
                self = next
            } else {
                self.versions?.noteLostSchema(ofTable: table.name)
            }
        }
    }

    private enum CodingKeys: String, CodingKey { case name, worker, namespace, contract, versions }
}

/// What the mesh remembers of all the code that an actor has had.
public struct ActorVersions: Codable, Hashable, Sendable {
    /// A field that a migration has removed. An actor that has been idle since then still has it.
    struct Removal: Codable, Hashable, Sendable {
        var version: String
        var field: String

        private enum CodingKeys: String, CodingKey { case version, field }
    }

    private static let seenMax = 128
    private static let methodsMax = 1_024
    private static let tablesMax = 256

    /// The given versions, in the order in which the mesh first saw them.
    public private(set) var seen: [String] = []
    /// The methods of any version. A message for one of these waits for a worker that has it.
    public private(set) var methods: [String] = []
    private(set) var tables: [KnownTable]?
    public var pinned: String?
    /// The versions whose states the version before them may use.
    private var compatible: [String]?
    /// The versions that are known to have had a migration.
    private var migrating: [String]?
    /// The first one.
    private(set) var removal: Removal?

    public init() {}

    public mutating func add(_ contract: ActorContract) {
        if let version = contract.version, !self.seen.contains(version) {
            self.seen.append(version)
            if self.seen.count > Self.seenMax { self.seen.remove(at: self.seen[0] == self.pinned ? 1 : 0) }
        }
        let new = (contract.methods ?? []).map(\.name).filter { !self.methods.contains($0) }
        self.methods = (self.methods + new).suffix(Self.methodsMax)
        let tables = contract.knownTables.filter { table in self.tables?.contains { $0.name == table.name } != true }
        if !tables.isEmpty { self.tables = Array(((self.tables ?? []) + tables).suffix(Self.tablesMax)) }
    }

    /// Notes that this code has a migration. Its version keeps that mark when the migration is removed.
    public mutating func noteMigration(of contract: ActorContract) {
        guard let version = contract.version, contract.migrates == true, self.migrating?.contains(version) != true
        else { return }
        self.migrating = (self.migrating ?? []).filter(self.seen.contains) + [version]
    }

    /// Notes whether older code may use the states of this code. Call it before `add`.
    ///
    /// A version that is known stays incompatible when its migration is removed, since it has migrated states.
    ///
    /// - Parameter stored: the contract that the definition has had until now.
    public mutating func noteCompatibility(of contract: ActorContract, after stored: ActorContract?) {
        guard let version = contract.version, let migrates = contract.migrates else { return }
        let isUnseen = !self.seen.contains(version)
        var renames = false
        if isUnseen || stored?.version == version {
            for values in StoredValues.all(from: stored, to: contract) {
                renames = renames || values.renamesField
                if isUnseen, values.migrates == true { self.noteLastingMigration(of: values, in: version) }
            }
        }
        let known = self.compatible ?? []
        let converts = migrates || contract.migratesRows || renames
        let hasNeverMigrated = !converts && (known.contains(version) || isUnseen)
        let isCompatible = hasNeverMigrated || contract.isRollbackSafe == true
        guard isCompatible != known.contains(version) else { return }
        let others = known.filter { $0 != version && self.seen.contains($0) }
        let all = isCompatible ? others + [version] : others
        self.compatible = all.isEmpty ? nil : all
    }

    /// Notes the first migration that later code must keep. A read stores no row, so every migration of rows is one.
    private mutating func noteLastingMigration(of values: StoredValues, in version: String) {
        let dropped = values.change?.dropped.map { String($0.prefix(200)) }
        if values.table == nil, self.removal == nil, let dropped {
            self.removal = Removal(version: version, field: dropped)
        }
        if let index = self.tables?.firstIndex(where: { $0.name == values.table && $0.migration == nil }) {
            self.tables?[index].migration = KnownTable.Migration(version: version, dropped: dropped)
        }
    }

    fileprivate mutating func noteLostSchema(ofTable name: String) {
        guard let index = self.tables?.firstIndex(where: { $0.name == name }) else { return }
        self.tables?[index].hasLostSchema = true
    }

    /// The given version that gets the activations. Nil if none is attached.
    public func current(among attached: [String]) -> String? {
        self.pinned.flatMap { attached.contains($0) ? $0 : nil } ?? self.seen.last(where: attached.contains)
            ?? attached.max()
    }

    /// Those that came after a version. Code without one, or with one that is forgotten, is older than all.
    public func newer(than version: String?) -> [String] {
        Array(self.seen.dropFirst(self.seen.firstIndex { $0 == version }.map { $0 + 1 } ?? 0))
    }

    fileprivate func migrates(after stored: String?, through current: String) -> Bool {
        let later = self.newer(than: stored)
        guard let end = later.firstIndex(of: current) else { return false }
        return later[...end].contains { self.migrating?.contains($0) == true }
    }

    /// The newer versions whose states this version may use: all before the first one with an unsafe migration.
    func compatible(with version: String?) -> [String] {
        Array(self.newer(than: version).prefix { self.compatible?.contains($0) == true })
    }

    /// The newer versions whose states this version may not use.
    func incompatible(with version: String?) -> [String] {
        Array(self.newer(than: version).dropFirst(self.compatible(with: version).count))
    }

    private enum CodingKeys: String, CodingKey { case seen, methods, tables, pinned, compatible, migrating, removal }
}
