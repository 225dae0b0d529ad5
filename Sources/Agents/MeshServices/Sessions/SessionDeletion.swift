internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import MeshWorkspaces

extension Sessions {
    /// Deletes the session with its runs, their memories, its `cache_store` entries, and the sessions that only the
    /// descendants of its runs have filled.
    package func deleteSession(_ name: String, of agent: String, withRunsAnd memory: some SessionMemory) async throws {
        try self.caller.checkMayChange()
        let path = try self.service.path(ofSession: name, agent: agent)
        guard let session = SessionPath(path),
            try await SessionDeletion(of: session, in: self, memory: memory).perform()
        else { throw Self.noSession(name, agent) }
    }
}

/// What leads to a piece of data is removed after it, so a repeated call finds all that an interrupted one has left.
private struct SessionDeletion<Memory: SessionMemory> {
    private typealias Run = (id: String, record: RunRecord)

    private let session: SessionPath
    private let trace: SessionTrace
    private let sessions: Sessions
    /// For the sessions of children, whose agents the caller need not be allowed to use.
    private let owners: Sessions
    private let memory: Memory

    init(of session: SessionPath, in sessions: Sessions, memory: Memory) {
        self.session = session
        self.trace = SessionTrace(of: session.path)
        self.sessions = sessions
        self.owners = sessions.engine.service(for: Caller(id: sessions.caller.id, role: .admin)).sessions
        self.memory = memory
    }

    /// Returns false if there was nothing to delete.
    func perform() async throws -> Bool {
        let gate = try await self.sessions.settledSession(at: self.session.path)
        let runs = try await self.sessions.runs(ofSession: self.session.name, at: self.session.agent)
        if let run = gate.running.first ?? runs.first(where: { $0.record.open != nil })?.id {
            throw MeshError.sessionHasOpenRun(run)
        }
        let descendants = try await self.sessions.descendants(of: runs.map(\.id))
        let below = Set(descendants.values.joined())
        let traced = try await self.trace.actors(in: self.sessions.engine)
        let named = try descendants.keys.compactMap { scope in
            try scope.session.map { try self.owners.service.path(ofSession: $0, agent: scope.agent) }
        }
        try await self.sessions.forget(descendants, in: self.memory)
        for child in Set(traced + named).compactMap(SessionPath.init) where child.path != self.session.path {
            try await self.delete(child: child, ifFilledBy: below)
        }
        try await self.removeBelongings(of: self.session, user: gate.user, runs: runs, in: self.sessions)
        return try await self.sessions.clearSession(at: self.session.path) || !runs.isEmpty || !traced.isEmpty
    }

    /// - Parameter below: the descendants that the session's runs still lead to.
    private func delete(child: SessionPath, ifFilledBy below: Set<String>) async throws {
        let gate = try await self.owners.settledSession(at: child.path)
        guard try await self.isOwn(child, gate, below: below) else { return }
        func isBelow(_ run: Run) -> Bool {
            below.contains(run.id) || run.record.tags?.callers?.contains(self.trace) == true
        }
        let runs = try await self.owners.runs(ofSession: child.name, at: child.agent)
        // Another caller's run is about to add to it.
        guard runs.allSatisfy({ $0.record.open == nil || isBelow($0) }) else { return }
        if let run = runs.first(where: { $0.record.open != nil }) { throw MeshError.sessionHasOpenRun(run.id) }
        try await self.removeBelongings(of: child, user: gate.user, runs: runs.filter(isBelow), in: self.owners)
        let latest = try await self.owners.settledSession(at: child.path)
        guard latest.running.isEmpty, latest.conversation.count == gate.conversation.count,
            try await self.isOwn(child, latest, below: below)
        else { return }
        _ = try await self.owners.clearSession(at: child.path)
    }

    /// If a session does not know its callers, each of its exchanges must be of a descendant. They must
    /// also account for all of its files, since a run can change those without adding an exchange.
    private func isOwn(_ child: SessionPath, _ gate: GateActor.Record, below: Set<String>) async throws -> Bool {
        if let callers = gate.callers { return callers.contains(self.trace) }
        let actors = self.owners.actors
        let table = try await FileTable.read(at: child.path, using: actors)
        guard table.origin == nil, table.volume == nil, table.files.isEmpty else { return false }
        var accounted = Snapshot?.none
        let conversation = Conversation(at: child.path, gate: gate, using: actors)
        var position = 0
        while position < conversation.count {
            let page = try await conversation.entries(in: position..<conversation.count, bytesMax: 1 << 20)
            let authors = page.entries.map(\.exchange).flatMap { [$0.run ?? ""] + $0.messages.compactMap(\.run) }
            guard page.end > position, below.isSuperset(of: authors) else { return false }
            for files in page.entries.compactMap(\.exchange.files) {
                guard files.before.root == accounted?.root else { return false }
                accounted = files.after
            }
            position = page.end
        }
        return table.snapshot?.root == accounted?.root
    }

    /// Removes the session's memories and `cache_store` entries, and these runs.
    private func removeBelongings(of session: SessionPath, user: EndUser?, runs: [Run], in sessions: Sessions)
        async throws
    {
        for name in Set([user?.name] + runs.map(\.record.tags?.user)) {
            let user = name.map { EndUser($0, owner: sessions.caller.id) }
            try await self.memory.forget(runs: nil, ofSession: session.name, at: session.agent, user: user)
        }
        let entries = try await SessionTrace(of: session.path).actors(in: sessions.engine).filter {
            SessionPath($0) == nil
        }
        try await forEach(entries, atOnce: 16) { [memory = self.memory] in
            try await memory.removeCachedValue(at: $0)
        } then: {
        }
        try await forEach(runs.map(\.id), atOnce: 16) { id in
            do { try await sessions.service.delete(id) } catch let error as MeshError where error.code == .notFound {}
        } then: {
        }
    }
}
