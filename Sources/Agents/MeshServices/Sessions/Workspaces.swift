internal import MeshAPI
internal import MeshCore
package import MeshEngine
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
package import MeshWorkspaces

/// Finds the workspaces of sessions and runs for their readers, and puts files into a session's.
package struct Workspaces: CallerService {
    /// What a put has stored, as the API shows it.
    package struct Put: Codable, Sendable {
        package var files = 0
        package var bytes = 0
    }

    /// Well below the life of a pack that nobody holds yet.
    static let putTimeMax = Duration.seconds(30 * 60)

    package let service: AgentService

    /// Its earlier state has the files that were put.
    package func of(session name: String, of agent: String, forDiff: Bool) async throws -> WorkspaceView {
        let path = try self.service.path(ofSession: name, agent: agent)
        let gate = try await self.service.sessions.settledSession(at: path)
        if forDiff, self.service.permissions.conceals(toolsOf: agent) { throw Self.concealed }
        // Loose files, such as those of workers alone, are in no snapshot. They get one that expires.
        let (draft, table) = try await SnapshotDraft.ofSession(at: path, using: self.actors)
        if table.snapshot != draft.base.snapshot { draft.discard() }
        guard !table.isEmpty || gate.conversation.count > 0 || !gate.running.isEmpty else {
            throw Sessions.noSession(name, agent)
        }
        let origin = table.origin ?? Snapshot(emptyIn: draft.base.snapshot.store)
        var view = WorkspaceView(draft.base, since: origin, using: self.actors)
        view.openRun = gate.running.first
        return view
    }

    /// As the run has left it so far, or as a step has. Its earlier state is that before the run, or before the step.
    package func of(run id: String, step key: String?) async throws -> WorkspaceView {
        let files = try await self.files(ofRun: id, step: key).files
        return WorkspaceView(files.after, since: files.before, using: self.actors)
    }

    func files(ofRun id: String, step key: String?) async throws -> (
        run: RunHistory, files: (before: Snapshot, after: Manifest)
    ) {
        guard let run = try await self.service.find(id, detail: .none) else { throw MeshError.noRun(id) }
        guard run.concealment == nil else { throw Self.concealed }
        let (before, after) = try RecordedFiles(of: run).snapshots(around: key)
        guard let manifest = try await self.actors.manifest(ifStored: after) else {
            throw MeshError(.notFound, "the files of run \(id) are no longer kept")
        }
        return (run, (before, manifest))
    }

    /// Adds the members of an archive below `top`, all or none. Without an upload it only checks that it could.
    ///
    /// - Parameters:
    ///   - replaces: what was below `top` before is removed.
    ///   - revision: the put is refused unless the session's files still have this revision.
    ///   - baseName: the base with which a new session begins, in place of the default one.
    package func put(
        _ upload: (@Sendable () async throws -> [UInt8]?)?, into name: String, of agent: String, below top: WorkPath?,
        replaces: Bool, ifRevision revision: String? = nil, base baseName: String? = nil
    )
        async throws -> Put
    {
        try self.caller.checkMayChange()
        try self.service.permissions.checkMayPutFiles(for: agent)
        let path = try self.service.path(ofSession: name, agent: agent)
        let gate = try await self.service.sessions.settledSession(at: path)
        if let run = gate.running.first { throw MeshError.sessionHasOpenRun(run) }
        if let baseName { try AgentBases.check(name: baseName) }
        let bases = try AgentBases(of: agent, using: self.actors)
        let base = try await bases.base(named: baseName, forSessionAt: path)
        guard let upload else { return Put() }
        let (draft, table) = try await SnapshotDraft.ofSession(at: path, using: self.actors)
        guard revision == nil || revision == Self.revision(of: table, at: gate), base == nil || table.takesBase else {
            draft.discard()
            throw MeshError(.conflict, "the session's files have changed meanwhile", hint: "put the files again")
        }
        func store(in draft: SnapshotDraft, origin: Snapshot, base: String?) async throws -> Put {
            // The times of another clone would make the session store the base's whole list of files again.
            let added = try await self.add(
                Self.archive(from: upload), to: draft, origin: origin, below: top, replaces: replaces,
                keepsTimes: base != nil || table.base != nil)
            var files = SnapshotHold(draft.base)
            files.base = base
            let command = GateActor.Command.putFiles(
                files, origin: SnapshotHold(added.origin), replacing: table.snapshot, count: gate.conversation.count,
                owner: self.caller.id)
            _ = try await self.actors.call(path, command, as: Ignored.self)
            return added.put
        }
        let empty = Snapshot(emptyIn: draft.base.snapshot.store)
        guard let base else { return try await store(in: draft, origin: table.origin ?? empty, base: nil) }
        let files = try await bases.files(of: base, in: empty.store)
        let first = SnapshotDraft(files, using: self.actors)
        var isBorrowed = false
        defer { if !isBorrowed { self.actors.endLease(in: base.snapshot.store, to: empty.store) } }
        let put = try await store(in: first, origin: files.snapshot, base: base.name)
        isBorrowed = !first.base.packs.isDisjoint(with: files.packs)
        return put
    }

    static func archive(from upload: @escaping @Sendable () async throws -> [UInt8]?) -> TarReader {
        let deadline = ContinuousClock.now + Self.putTimeMax
        return TarReader {
            guard ContinuousClock.now < deadline else {
                throw MeshError(
                    .deadlineExceeded, "the upload took more than 30 minutes", hint: "put the files in parts")
            }
            return try await upload()
        }
    }

    /// Saves the members in the draft, and returns the session's new origin.
    private func add(
        _ archive: TarReader, to draft: SnapshotDraft, origin earlier: Snapshot, below top: WorkPath?, replaces: Bool,
        keepsTimes: Bool
    ) async throws -> (put: Put, origin: Manifest) {
        // What a diff compares with gets the same files, and none of the changes of runs.
        var origin = draft
        if earlier != draft.base.snapshot, !replaces || top != nil {
            origin = SnapshotDraft(try await Manifest(loading: earlier, using: self.actors), using: self.actors)
        }
        var put = Put()
        do {
            if replaces { for each in [draft, origin] { each.remove(top) } }
            for (path, entry) in try await draft.add(archive, below: top, keepsTimes: keepsTimes) {
                if origin !== draft { origin.set(path, to: entry) }
                if !entry.isDirectory {
                    put.files += 1
                    put.bytes += entry.size
                }
            }
            let onlyRemoves = draft.onlyRemoves
            try await draft.save()
            // If the two together are too large, the diff begins anew.
            if (try? origin.checkLimits()) == nil { origin = draft }
            try await origin.save(followsRemoval: onlyRemoves)
        } catch {
            draft.discard()
            throw error
        }
        return (put, origin.base)
    }

    private static var concealed: AccessError {
        AccessError(
            .forbidden, "a guardrail withholds how this agent has worked on its files",
            hint: "read the run's 'files', or ask an admin of the agent")
    }
}
