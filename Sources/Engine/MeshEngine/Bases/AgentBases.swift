internal import MeshAPI
package import MeshCore
internal import MeshJournal
package import MeshPlacement
package import MeshRunActors
package import MeshStore
package import MeshWorkspaces

/// Reads and changes the bases of one agent. It checks no permissions.
package struct AgentBases: Sendable {
    /// In place of a base's name, it lets a session's workspace begin empty although there is a default base.
    package static let noBase = "(none)"

    private let agent: String
    private let actors: ActorClient

    package init(of agent: String, using actors: ActorClient) throws(MeshError) {
        guard SystemPath.isSegment(agent) else { throw MeshError.noAgent(agent) }
        self.agent = agent
        self.actors = actors
    }

    package static func check(name: String) throws(MeshError) {
        guard !ActorDefinition.isDottedName(name) else { return }
        throw MeshError(
            .invalidArgument, "\(String(name.prefix(64)).debugDescription) is not a valid name for a base",
            hint: "use up to 63 letters, digits and '_.-', beginning with a letter or a digit")
    }

    // MARK: The mark

    /// A hidden definition marks the agents that have had a base, and spares the runs of other agents a read.
    static func mayExist(of agent: String, in mesh: any MeshClient) -> Bool {
        if mesh.definition(named: Self.markKey(of: agent)) != nil { return true }
        return mesh.mayLackDefinitions && SystemPath.isSegment(agent)
    }

    /// What the members must have before the agent gets a base.
    package func mark() throws -> ActorDefinition {
        let key = Self.markKey(of: self.agent)
        return ActorDefinition(
            name: key, path: try PathPattern("/meshnode/" + key), handler: .named(kind: MeshMark.kind, spec: []),
            source: "")
    }

    private static func markKey(of agent: String) -> String { "has-bases/" + agent }

    // MARK: Reading

    package func all() async throws -> [String: Base] { try await self.call(.list) }

    package func base(named name: String) async throws -> Base {
        try Self.check(name: name)
        guard let base = try await self.all()[name] else {
            throw MeshError(
                .notFound, "the agent '\(self.agent)' has no base '\(name)'",
                hint: "'meshnode files base --agent \(self.agent)' lists its bases")
        }
        return base
    }

    /// The base with which a session's workspace must begin now. Nil if it has begun, or if it begins empty.
    package func base(named name: String?, forSessionAt gate: ActorPath) async throws -> Base? {
        guard name != Self.noBase else { return nil }
        let table = try await FileTable.read(at: gate, using: self.actors)
        if table.takesBase { return try await self.baseOfNewWorkspace(named: name) }
        guard let name, name != table.base else { return nil }
        try Self.check(name: name)
        let start = table.base.map { "with the base '\($0)'" } ?? "without a base"
        throw MeshError(
            .conflict, "the session's workspace has begun \(start), so it cannot begin with '\(name)'",
            hint: "name a new session, or leave out the base")
    }

    func baseOfNewWorkspace(named name: String?) async throws -> Base? {
        guard let name else { return try await self.all()[Base.defaultName] }
        return try await self.base(named: name)
    }

    /// The base's files as the first snapshot of the workspace with this store. They are leased to that store.
    package func files(of base: Base, in store: String) async throws -> Manifest {
        var snapshot = base.snapshot
        snapshot.store = store
        snapshot.base = snapshot.root
        let files = try await Manifest(loading: snapshot, using: self.actors)
        try await self.actors.lease(files, in: base.snapshot.store, to: store)
        return files
    }

    // MARK: Changing

    /// The base that a new one of this name would replace. Throws if the agent cannot get that one.
    package func predecessor(of name: String) async throws -> Base? {
        try Self.check(name: name)
        let bases = try await self.all()
        try BaseActor.checkHasRoom(for: name, among: bases)
        return bases[name]
    }

    package func set(_ name: String, to files: Manifest, replacing old: Base?) async throws -> Base {
        let base = Base(name, with: files)
        let _: Ignored = try await self.call(.set(base, packs: files.packs.sorted(), replacing: old?.snapshot))
        return base
    }

    package func remove(_ base: Base) async throws {
        let _: Ignored = try await self.call(.remove(name: base.name, store: base.snapshot.store))
    }

    private func call<Answer: Decodable>(_ command: BaseActor.Command) async throws -> Answer {
        try await self.actors.call(SystemPath.bases(self.agent), command).answer
    }
}
