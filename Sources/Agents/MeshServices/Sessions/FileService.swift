internal import MeshAPI
internal import MeshCore
package import MeshEngine
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
package import MeshStore
internal import MeshWorkspaces

/// Says whose files below `/state` are meant.
package struct FileScope: Sendable {
    package var agent: String
    package var session: String?
    /// An open run of the agent. It stands for its session, its end user or its route.
    package var run: String?
    /// With `run`: its own files are its workspace after this step.
    package var step: String?
    /// Whether the shared files are included. By default they are for an Asya actor.
    package var isShared: Bool?
    /// The caller has named another owner than itself.
    package var isOfOtherOwner = false

    package init(agent: String, session: String?, run: String?, isShared: Bool?) {
        self.agent = agent
        self.session = session
        self.run = run
        self.isShared = isShared
    }
}

package struct FileView: Codable, Sendable {
    /// Below `/state`. That of a directory ends with `/`.
    package var path: String
    package var size: Int
    /// RFC 3339.
    package var modified: String
    /// What a conditional write must name. Only if the shared files are included.
    package var revision: Int?
}

package struct FileList: Codable, Sendable {
    package var files: [FileView]
    /// The value of `from` for the next page.
    package var next: String?
}

/// The files below `/state` of one scope.
///
/// An agent's own files are in a `FileTable`, and change when a run completes. Shared files are in a `Volume`, and change
/// at once. Where both have a path, the newer file counts, so an actor finds what it stored before it shared its files.
package struct FileService: Sendable {
    /// One for each node, since it remembers where keys are.
    package struct Storage: Sendable {
        let store: Store

        package init(_ engine: Engine) { self.store = Store(mesh: engine.mesh) }
    }

    package struct Content: Sendable {
        package let revision: Int?
        let bytes: StoredBytes
        /// In place of `bytes`, of a file in a workspace.
        var pieces: [Piece]?
    }

    private let service: AgentService
    private let store: Store
    private let scope: FileScope
    /// The `GateActor` with the agent's own files, and the one that names the volume.
    private let own: ActorPath
    private let shared: ActorPath?
    /// What the scope's run has in place of its session's workspace, which may have gone on.
    private let snapshot: Snapshot?
    /// That snapshot comes from the run's parent, so none of the agent's own files belong to it.
    private let isLent: Bool

    package init(_ scope: FileScope, for service: AgentService, in storage: Storage) async throws {
        self.service = service
        self.store = storage.store
        self.scope = scope
        guard scope.step == nil || scope.run != nil else { throw MeshError(.invalidArgument, "'step' needs 'run'") }
        let (own, shared, run) = try await service.sessions.owners(of: scope)
        self.own = own
        self.shared = shared
        self.isLent = run?.hasLentWorkspace == true
        if let id = scope.run, let run, scope.step != nil || run.hasLentWorkspace, service.caller.role == .invoker,
            service.permissions.concealment(of: run) != nil
        {
            throw MeshError.noRun(id)
        }
        guard let id = scope.run, let step = scope.step else {
            self.snapshot = run?.session != nil || run?.hasLentWorkspace == true ? run?.workspace : nil
            return
        }
        guard let history = try await service.actors.history(of: id, detail: .none) else { throw MeshError.noRun(id) }
        self.snapshot = try RecordedFiles(of: history).snapshots(around: step).after
    }

    // MARK: Reading

    /// In the order of the paths' bytes.
    package func list(prefix: String, from first: String, limit: Int) async throws -> FileList {
        func precedes(_ left: String, _ right: String) -> Bool { left.utf8.lexicographicallyPrecedes(right.utf8) }
        var (table, volume) = try await self.load()
        for (path, entry) in try await self.workspace(of: table)?.tableEntries ?? [] {
            table.files[path] = .init(entry)
        }
        let page = try await volume?.page(prefix: prefix, from: first, limit: min(limit, 1_000))
        var own = table.files.filter { path, _ in
            path.utf8.starts(with: prefix.utf8) && !precedes(path, first)
                && page?.next.map { precedes(path, $0) } ?? true
        }
        var files = (page?.entries ?? []).map { entry in
            let file = own.removeValue(forKey: entry.key).flatMap { $0.isNewer(than: entry) ? $0 : nil }
            return FileView(
                path: entry.key, size: file?.size ?? entry.value?.size ?? 0,
                modified: wallTime(file?.modified ?? entry.modified ?? 0), revision: entry.revision)
        }
        let revision = self.shared == nil ? nil : 0
        files += own.map { FileView(path: $0, size: $1.size, modified: wallTime($1.modified), revision: revision) }
        files.sort { precedes($0.path, $1.path) }
        return FileList(files: Array(files.prefix(limit)), next: files.dropFirst(limit).first?.path ?? page?.next)
    }

    package func read(_ path: String) async throws -> Content {
        let (table, volume) = try await self.load()
        let entry = try await volume?.find(path)
        var bytes = entry?.value
        let revision = self.shared == nil ? nil : entry?.revision ?? 0
        if let workspace = try await self.workspace(of: table), let own = WorkPath(inTable: path) {
            if let file = workspace[own], file.target == nil, file.isDirectory == path.hasSuffix("/"),
                FileTable.File(file).isNewer(than: entry)
            {
                return Content(revision: revision, bytes: StoredBytes(), pieces: file.pieces)
            }
        } else if table.files[path]?.isNewer(than: entry) == true {
            bytes = try await self.call(self.own, .readFile(path), as: StoredBytes?.self)
        }
        guard let bytes else { throw MeshError(.notFound, "there is no file /state/\(path)") }
        return Content(revision: revision, bytes: bytes)
    }

    /// Counted from 0. Nil after the last.
    package func piece(_ index: Int, of content: Content) async throws -> [UInt8]? {
        guard let pieces = content.pieces else { return try await self.service.actors.piece(index, of: content.bytes) }
        return index < pieces.count ? try await PackReader(self.service.actors).read(pieces[index]) : nil
    }

    // MARK: Writing

    /// Stores a shared file, and returns its revision.
    package func put(
        _ path: String, _ options: Store.WriteOptions, size: Int?, from next: () async throws -> [UInt8]?
    ) async throws -> Int {
        let shared = try self.sharedOwner(toChange: path)
        var id = try await self.call(shared, .listFiles, as: FileTable.self).volume
        if id == nil { id = try await self.call(shared, .openVolume(randomID()), as: String.self) }
        return try await Volume(id ?? "", in: self.store)
            .put(path, by: self.scope.agent, options, size: size, from: next)
    }

    /// Deleting a file that does not exist is no error.
    package func delete(_ path: String, _ options: Store.WriteOptions) async throws {
        _ = try self.sharedOwner(toChange: path)
        let (table, volume) = try await self.load()
        if let expected = options.revision, volume == nil || table.files[path] != nil,
            case let revision = try await volume?.find(path)?.revision ?? 0, revision != expected
        {
            throw MeshError(
                .conflict, "the file '\(path)' has the revision \(revision)", hint: "read it again, and then retry")
        }
        if let own = WorkPath(path), try await self.workspace(of: table)?[own] != nil {
            throw MeshError(
                .conflict, "/state/\(path) is in the session's workspace, which only its runs and a put change",
                hint: "delete it in a run, or use 'meshnode files put --replace'")
        }
        // The agent's own file goes first, or it would show for a moment.
        if table.files[path] != nil {
            _ = try await self.call(self.own, .writeFiles([FileChange(path: path, content: nil)]), as: Ignored.self)
        }
        try await volume?.delete(path, options)
    }

    /// Deletes the agent's own files, and the shared ones that it has written last. If the scope asks for the shared
    /// files, it deletes them all.
    package func clear() async throws {
        try self.service.caller.checkMayChange()
        let volume = try await self.load().volume
        _ = try await self.call(self.own, .clear, as: Ignored.self)
        guard let volume, let shared = self.shared else { return }
        if self.scope.isShared == true {
            _ = try await self.call(shared, .clear, as: Ignored.self)
            return
        }
        var next: String? = ""
        while let first = next {
            let page = try await volume.page(prefix: "", from: first, limit: 1_000)
            for entry in page.entries where entry.writer == self.scope.agent {
                try await volume.delete(entry.key, Store.WriteOptions())
            }
            next = page.next
        }
    }

    private func sharedOwner(toChange path: String) throws -> ActorPath {
        guard let shared = self.shared else {
            throw MeshError(
                .invalidArgument, "only the runs of '\(self.scope.agent)' change its own files",
                hint: "add shared=true for the shared files")
        }
        let names = path.dropLast(path.hasSuffix("/") ? 1 : 0).split(separator: "/", omittingEmptySubsequences: false)
        guard path.utf8.count <= FileTable.pathBytesMax, path.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F }),
            !names.contains(where: { $0.isEmpty || $0 == "." || $0 == ".." })
        else {
            throw MeshError(
                .invalidArgument, "'\(path.prefix(64))' is not a path below /state",
                hint: "it has 1 to \(FileTable.pathBytesMax) bytes, no control characters, and no empty names, . or ..")
        }
        return shared
    }

    private func load() async throws -> (own: FileTable, volume: Volume?) {
        var own = try await FileTable.read(at: self.own, using: self.service.actors)
        if let snapshot = self.snapshot {
            own.snapshot = snapshot
            own.files = self.isLent ? [:] : own.files.filter { WorkPath(inTable: $0.key) == nil }
        }
        guard let shared = self.shared else { return (own, nil) }
        let id = shared == self.own ? own.volume : try await self.call(shared, .listFiles, as: FileTable.self).volume
        return (own, id.map { Volume($0, in: self.store) })
    }

    private func workspace(of table: FileTable) async throws -> Manifest? {
        guard let snapshot = table.snapshot else { return nil }
        return try await Manifest(loading: snapshot, using: self.service.actors)
    }

    private func call<Answer: Decodable>(_ gate: ActorPath, _ command: GateActor.Command, as type: Answer.Type)
        async throws -> Answer
    {
        try await self.service.actors.call(gate, command, as: type).answer
    }
}

extension FileTable.File {
    fileprivate func isNewer(than entry: StoreEntry?) -> Bool { entry.map { self.modified > $0.modified ?? 0 } ?? true }
}

extension Sessions {
    /// The `GateActor`s of a scope.
    fileprivate func owners(of scope: FileScope) async throws -> (own: ActorPath, shared: ActorPath?, run: RunRecord?) {
        let session = try self.service.path(ofSession: scope.session ?? "-", agent: scope.agent)
        // Files outlive their agent's definition.
        let contract = self.contract(named: scope.agent)
        let isShared = scope.isShared ?? contract?.isAsyaActor ?? false
        let common = SystemPath.files(scope.agent)
        var own = scope.session == nil ? common : session
        var shared = scope.session == nil ? nil : session
        var record: RunRecord?
        let access = scope.isOfOtherOwner ? WorkerFileAccess(self.service) : nil
        if let id = scope.run {
            // A replay of a run that has ended reads what its steps have left.
            let run = try await self.openRun(id, of: scope.agent, mayHaveEnded: scope.step != nil && !isShared)
            try access?.check(run: run)
            guard !isShared || !run.hasLentWorkspace else {
                throw MeshError(
                    .invalidArgument, "\(scope.agent) uses shared files, so it cannot share its parent's workspace",
                    hint: "remove 'workspace: true' from the tool")
            }
            record = run
            let first = isShared ? try await self.firstOfRoute(run, in: contract?.namespace) : run
            own =
                try run.filesOwner ?? run.session.map { try self.service.path(ofSession: $0, agent: scope.agent) }
                ?? common
            shared = first.filesOwner == SystemPath.files(first.agent) ? nil : first.filesOwner
        } else if scope.session != nil {
            let gate = try await self.settledSession(at: session)
            try await access?.check(session: gate)
        }
        guard own != common || self.caller.role != .invoker else {
            throw AccessError(
                .forbidden, "an invoker cannot read the files of runs without a session", hint: "name a session")
        }
        guard isShared else {
            let isPerOwner = own == common && self.actors.mesh.supports(.currentFormats)
            return (isPerOwner ? FileTable.path(of: scope.agent, owner: self.caller.id) : own, nil, record)
        }
        if let shared { return (own, shared, record) }
        // Without a definition the namespace is unknown.
        let namespace = try self.service.definition(of: scope.agent).agent.contract.namespace
        return (own, SystemPath.files("-", "namespace", digest(namespace ?? "")), record)
    }

    private func contract(named agent: String) -> AgentContract? {
        try? self.service.catalog.find(agent, in: self.actors.mesh).agent.contract
    }

    private func openRun(_ id: String, of agent: String, mayHaveEnded: Bool = false) async throws -> RunRecord {
        guard SystemPath.isSegment(id), let run = try await self.actors.record(of: id), run.agent == agent,
            run.owner == self.caller.id, run.open != nil || mayHaveEnded || run.hasLentWorkspace
        else {
            // Not `notFound`, which a worker would take for a missing file.
            throw MeshError(.invalidArgument, "'\(id.prefix(64))' is no open run of '\(agent)' with this owner")
        }
        return run
    }

    /// Asya actors call the further actors of a route as their children.
    private func firstOfRoute(_ run: RunRecord, in namespace: String?) async throws -> RunRecord {
        var first = run
        while first.session == nil, let parent = first.parent, let contract = self.contract(named: parent.agent),
            contract.isAsyaActor, contract.namespace == namespace
        {
            first = try await self.openRun(parent.run, of: parent.agent)
        }
        return first
    }
}

extension AgentContract {
    /// Its input is an Asya payload, and its files are shared.
    package var isAsyaActor: Bool { self.tags.contains("x-asya") }
}
