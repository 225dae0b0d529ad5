internal import MeshAPI
internal import MeshCore
package import MeshEngine
internal import MeshJournal
package import MeshPlacement
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
package import MeshWorkspaces

/// A base, as the API shows it.
package struct BaseView: Codable, Sendable {
    package var name: String
    package var files: Int
    package var bytes: Int
    /// RFC 3339.
    package var modified: String
    /// Only in the answer to the request that has stored it.
    package var warnings: [String]?

    fileprivate init(_ base: Base, warnings: [String]? = nil) {
        self.name = base.name
        self.files = base.files
        self.bytes = base.bytes
        self.modified = wallTime(base.modified)
        self.warnings = warnings
    }
}

/// The bases of one agent, for a caller who may use that agent. The routes leave changes to the agent's admins.
package struct Bases: CallerService {
    /// Applies a hidden definition on all running members.
    package typealias Marker = @Sendable (ActorDefinition) async throws -> Void

    package let service: AgentService
    private let agent: String
    private let stored: AgentBases
    private let mark: Marker

    package init(of agent: String, for service: AgentService, mark: @escaping Marker) throws {
        try service.permissions.checkMayUse(agent)
        self.service = service
        self.agent = agent
        self.stored = try AgentBases(of: agent, using: service.actors)
        self.mark = mark
    }

    // MARK: Reading

    /// Bases outlive their agent's definition, as sessions do.
    package func list() async throws -> [BaseView] {
        let bases = try await self.stored.all()
        if bases.isEmpty { _ = try self.service.definition(of: self.agent) }
        return bases.values.sorted { $0.name < $1.name }.map { BaseView($0) }
    }

    /// Its earlier state has no files.
    package func workspace(_ name: String) async throws -> WorkspaceView {
        let files = try await self.files(of: name)
        return WorkspaceView(files, since: Snapshot(emptyIn: files.snapshot.store), using: self.actors)
    }

    package func versions(_ name: String, within top: WorkPath?, mesh: String) async throws -> WorkspaceVersions {
        let files = try await self.files(of: name)
        return WorkspaceVersions(files, origin: files, within: top, workspace: digest(mesh, files.snapshot.store))
    }

    private func files(of name: String) async throws -> Manifest {
        try await Manifest(loading: self.stored.base(named: name).snapshot, using: self.actors)
    }

    // MARK: Changing

    /// Throws what a put would refuse before its upload.
    package func checkMayStore(_ name: String) async throws { _ = try await self.predecessor(of: name) }

    /// Stores the members of an archive below `top`, all or none. With `replaces`, what was there before is removed.
    package func put(
        _ upload: @escaping @Sendable () async throws -> [UInt8]?, as name: String, below top: WorkPath?, replaces: Bool
    ) async throws -> BaseView {
        try await self.change(name) { draft in
            if replaces { draft.remove(top) }
            _ = try await draft.add(Workspaces.archive(from: upload), below: top)
        }
    }

    /// Makes the files of the caller's session the base, without the saved output of commands.
    package func take(_ name: String, fromSession session: String) async throws -> BaseView {
        let path = try self.service.path(ofSession: session, agent: self.agent)
        try self.checkMayGive(await self.service.sessions.settledSession(at: path))
        let source = try await SnapshotDraft.ofSession(at: path, using: self.actors).draft
        defer { source.discard() }
        // An end user's run may have entered between the two reads.
        try self.checkMayGive(await self.service.sessionQueue.gate(at: path))
        guard source.base.count > 0 else {
            throw MeshError(
                .notFound, "the agent '\(self.agent)' has no session '\(session)' with files",
                hint: "check the name with 'meshnode sessions list', and name the owner of another key's session")
        }
        let deadline = ContinuousClock.now + Workspaces.putTimeMax
        return try await self.change(name) { draft in
            // The session may be the last holder of an earlier version.
            try await self.actors.lease(source.base, in: draft.base.snapshot.store, to: Base.holder)
            draft.remove(nil)
            try await draft.copy(source.base.entries().filter { !$0.path.isSavedOutput }, until: deadline)
        }
    }

    package func delete(_ name: String) async throws { try await self.stored.remove(self.stored.base(named: name)) }

    /// No erasure reaches a base, and all callers of the agent can read it.
    private func checkMayGive(_ gate: GateActor.Record) throws(MeshError) {
        let hint = "prepare the files in a session of your own, without a user"
        guard gate.user == nil else {
            throw MeshError(.conflict, "the session belongs to an end user, and a base outlives erasure", hint: hint)
        }
        if let namespace = self.caller.id.flatMap(self.service.namespaces.namespace(ofOwner:)),
            namespace != self.service.permissions.namespace(of: self.agent)
        {
            throw MeshError(
                .conflict, "the session belongs to the namespace \(namespace), and \(self.agent) does not", hint: hint)
        }
        if let run = gate.running.first { throw MeshError.sessionHasOpenRun(run) }
    }

    private func predecessor(of name: String) async throws -> Base? {
        try self.service.definition(of: self.agent).agent.checkTakesBases()
        return try await self.stored.predecessor(of: name)
    }

    /// `body` gets a draft of the base's current files, so only new chunks are stored.
    private func change(_ name: String, _ body: (SnapshotDraft) async throws -> Void) async throws -> BaseView {
        let old = try await self.predecessor(of: name)
        if old == nil { try await self.mark(self.stored.mark()) }
        let snapshot = old?.snapshot ?? Snapshot(emptyIn: String(randomID().prefix(16)))
        let files = try await Manifest(loading: snapshot, using: self.actors)
        let draft = SnapshotDraft(files, using: self.actors, isOfBase: true)
        let warnings: [String]
        do {
            try await body(draft)
            warnings = try await CredentialWarnings.about(draft.save(), of: self.agent, reading: draft.reader)
        } catch {
            draft.discard()
            throw error
        }
        return BaseView(try await self.stored.set(name, to: draft.base, replacing: old), warnings: warnings)
    }
}
