internal import MeshAPI
package import MeshCore
package import MeshEngine
package import MeshJournal
public import MeshKnowledge
package import MeshServices
internal import MeshStore

extension MemoryService {
    /// Each erasure changes its value. Nodes watch it, and then purge their disks.
    private static let erasurePath = SystemPath.tool("erasure", "last")
    private static let erasureMemory: UInt64 = 365 * 86_400_000

    /// Erases the runs, sessions, files and memory of one of the caller's end users.
    package func erase(user: String, for service: AgentService) async throws -> Erasure {
        var result: Result<Erasure, any Error>
        do {
            result = .success(try await service.erasures.erase(user: user, from: self.owned(by: service.caller.id)))
        } catch let error as AccessError { throw error } catch { result = .failure(error) }
        // Also after a failure, for what it has removed.
        let command = ToolStateActor.Command.write(
            .string(randomID()), milliseconds: Self.erasureMemory, isErasure: true)
        do { _ = try await self.actors.call(Self.erasurePath, command, as: Ignored.self) } catch {
            if case .success = result { result = .failure(error) }
        }
        return try result.get()
    }

    /// Differs after each erasure in the mesh. Nil if there was none for a year.
    public func lastErasure() async throws -> String? {
        try await self.actors.call(Self.erasurePath, ToolStateActor.Command.read, as: String?.self).answer
    }
}

extension MemoryService: SessionMemory {
    package func forget(runs: Set<String>?, ofSession session: String?, at agent: String, user: EndUser?) async throws {
        guard runs != nil || session != nil else { return }
        let semantic = try self.spec(of: agent)?.memory.semantic
        let scopes = [true, false].flatMap { isPerSession in
            [nil, user].map {
                MemoryScope(agent, isPerSession: isPerSession, session: session, owner: self.owner, user: $0)
            }
        }
        let filters = Set(scopes.map(\.name)).map {
            PassageFilter(scope: $0, metadata: session.map { ["session": .string($0)] } ?? [:])
        }
        // The definition may have been deleted, or may have named another store before.
        try await VectorCollection.remove(filters, from: runs, inLog: self.log(ofSemantic: agent), in: self)
        let external = semantic.flatMap { $0.store == nil ? nil : self.collection($0, of: agent) }
        guard let runs else {
            try await external?.removeFromExternalStore(filters)
            return try await self.clearEpisodes(of: agent, session: session)
        }
        let own = try self.episodeLog(of: agent, session: session)
        let logs = try [self.episodeLog(of: agent, session: nil)] + (user.map { [self.log(of: $0, at: agent)] } ?? [])
        let hasEpisodes = try await own.record().log.count > 0
        for run in runs.sorted() {
            try await external?.remove(source: run)
            for log in logs + [own] where hasEpisodes { try await self.actors.forget("run", run, inLog: log.path) }
        }
        if hasEpisodes { try await self.updateCopy(ofSession: session, at: agent) }
    }
}

extension MemoryService: UserMemory {
    package func presumedSessions(of user: EndUser) -> [(agent: String, name: String)] {
        guard self.owner == nil else { return [] }
        return self.actors.mesh.definitions(ofKind: AgentDefinitions.kind).compactMap { AgentSpec($0) }.flatMap {
            spec in spec.channels.flatMap(\.kind.sessionPrefixes).map { (agent: spec.name, name: $0 + user.name) }
        }
    }

    package func erase(_ user: EndUser, at agent: String, sessions: [String]) async throws -> String? {
        let log = self.log(of: user, at: agent)
        let semantic = try self.spec(of: agent)?.memory.semantic
        let filters =
            [PassageFilter(metadata: [PassageFilter.userKey: .string(user.key)])]
            + sessions.flatMap { session in
                [true, false].map { MemoryScope(agent, isPerSession: $0, session: session, owner: self.owner).unnamed }
            }
        // The definition may have been deleted, or may have named another store before.
        try await VectorCollection.remove(filters, inLog: self.log(ofSemantic: agent), in: self)
        if let semantic, semantic.store != nil {
            try await self.collection(semantic, of: agent).removeFromExternalStore(filters)
        }
        let isOutOfReach = try await log.record().hasExternal == true && semantic?.store == nil
        try await self.actors.forget("user", user.name, inLog: self.episodeLog(of: agent, session: nil).path)
        // Stored episodes may have outlasted their session.
        for session in self.presumedSessions(of: user) where session.agent == agent && sessions.contains(session.name) {
            try await self.clearEpisodes(of: agent, session: session.name)
        }
        try await log.send(.clear)
        guard isOutOfReach else { return nil }
        return "'\(agent)' no longer names the external store that has memories of this user; "
            + "delete the points whose \(PassageFilter.userKey) is \(user.key) there"
    }

    package func removeCachedValue(at path: ActorPath) async throws {
        _ = try await self.actors.call(path, ToolStateActor.Command.remove, as: Ignored.self)
    }
}
