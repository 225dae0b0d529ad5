internal import MeshAPI
package import MeshCore
package import MeshEngine
package import MeshJournal
internal import MeshRunActors
internal import MeshStore

/// What one call has erased of an end user.
package struct Erasure: Codable, Sendable {
    package var user: String
    package var runs = 0
    package var sessions = 0
    /// Nil from 0.7.0.
    package var actors: Int? = 0
    /// The agents whose semantic or episodic memory had something of the user.
    package var memories: [String] = []
    /// Owners whose runs name a user of the same name. Nothing of theirs was erased.
    package var otherOwners: [String] = []
    package var warnings: [String] = []
    /// Whether the user had any data.
    package var found = false

    private enum CodingKeys: String, CodingKey {
        case user, runs, sessions, actors, memories, warnings, found
        case otherOwners = "other_owners"
    }
}

/// Erases what the layer above the engine keeps of one end user.
package protocol UserMemory: Sendable {
    /// The sessions that are the user's by their names, also if no run has named the user yet.
    func presumedSessions(of user: EndUser) -> [(agent: String, name: String)]
    /// `sessions` may have memories from before they had a user. Returns a warning if some memory is out of reach.
    func erase(_ user: EndUser, at agent: String, sessions: [String]) async throws -> String?
    func removeCachedValue(at path: ActorPath) async throws
    /// The memory of another owner.
    func owned(by owner: String?) -> Self
}

// What leads to a piece of data is removed after it, so a repeated call finds all that an interrupted one has left.

/// Erases an end user's data.
package struct Erasures: CallerService {
    package let service: AgentService

    /// The label of the runs that evaluate a case which was made from a user's run. Its value is the `EndUser.key`.
    static let copyLabel = "meshnode/copy-of"
    /// For canceled runs to end.
    static let erasureWaitMax = Duration.seconds(20)
    /// A user whose messages keep coming always has new runs.
    private static let erasureRoundsMax = 100

    /// Erases as much as it can, and then throws the first failure.
    package func erase(user name: String, from memory: some UserMemory) async throws -> Erasure {
        try self.caller.checkMayChange()
        var erasure = Erasure(user: name)
        var failure = (any Error)?.none
        var actors = Set<String>()
        var owners = Set([self.caller.id])
        var shared = Set<String>()
        do {
            // The actors go first, so that they start no more runs, and get no callbacks from the canceled ones.
            try await self.eraseActors(of: name, into: &actors, &erasure)
            let runs = try await self.runsOfActors(actors, for: name)
            // Their workers' keys also have the user's sessions and memory.
            for owner in runs.filter({ $0.record.tags?.user == EndUser.shortened(name) }).map(\.record.owner)
            where owners.insert(owner).inserted {
                // A key that serves several namespaces may have another person of this name.
                guard owner.flatMap(self.service.namespaces.namespace(ofOwner:)) == self.actorsNamespace,
                    try await self.mayEraseAllRuns(of: name, under: owner)
                else {
                    shared.insert(owner ?? "")
                    continue
                }
                var worker = Caller(id: owner, role: .admin)
                worker.namespace = self.caller.namespace
                try await self.engine.service(for: worker).erasures.eraseOwned(
                    by: name, from: memory.owned(by: owner), &erasure)
            }
        } catch { failure = error }
        do {
            try await self.eraseOwned(by: name, from: memory, andRunsOf: actors, &erasure)
            // A callback for a destroyed actor may have become a dead letter meanwhile.
            if erasure.runs > 0 { try await self.eraseActors(of: name, into: &actors, &erasure) }
            let holders = try await self.workersKeys(withDataOf: name)
            let others = Set(erasure.otherOwners + holders).subtracting(owners.map { $0 ?? "" }).union(shared)
            erasure.otherOwners = others.union(try await self.ownersOfOtherActors(of: name)).sorted()
        } catch { failure = failure ?? error }
        erasure.actors = actors.count
        erasure.found = erasure.found || !actors.isEmpty
        if failure == nil, !erasure.found { try self.checkOwnerExists() }
        do { try await self.service.auditLog.audit(erasure, isComplete: failure == nil) } catch {
            failure = failure ?? error
        }
        if let failure { throw failure }
        return erasure
    }

    /// Erases what the caller's key has of the user, and adds it to `erasure`.
    private func eraseOwned(
        by name: String, from memory: some UserMemory, andRunsOf actors: Set<String>? = nil, _ erasure: inout Erasure
    ) async throws {
        let user = EndUser(name, owner: self.caller.id)
        var failure = (any Error)?.none
        var sessions = try await self.traces(of: user).compactMap(SessionPath.init)
        for (agent, name) in memory.presumedSessions(of: user) where self.service.permissions.mayUse(agent) {
            guard let path = try? self.service.path(ofSession: name, agent: agent),
                try await self.service.sessionQueue.gate(at: path).user == nil
            else { continue }
            sessions += [SessionPath(path)].compactMap(\.self)
        }
        do { try await self.deleteRuns(of: user, in: sessions, andOf: actors, &erasure) } catch { failure = error }
        // The runs may have stored more before they ended.
        let traces = try await self.traces(of: user)
        let known = Set(sessions.map(\.path))
        sessions += traces.filter { !known.contains($0) }.compactMap(SessionPath.init)
        let remembering = Set(traces.filter { $0.kind == .memory }.map { String($0.segments[3]) })
        for agent in remembering.union(sessions.map(\.agent)).sorted() {
            let own = sessions.filter { $0.agent == agent }
            do {
                erasure.warnings += [try await memory.erase(user, at: agent, sessions: own.map(\.name))]
                    .compactMap(\.self)
                if remembering.contains(agent), !erasure.memories.contains(agent) { erasure.memories.append(agent) }
                try await forEach(own.map(\.path), atOnce: 16) {
                    try await self.service.sessions.clearSession(at: $0)
                } then: {
                    if $0 { erasure.sessions += 1 }
                }
            } catch { failure = failure ?? error }
        }
        try await forEach(traces.filter { $0.kind == .tool || $0.kind == .files }, atOnce: 16) { path in
            guard path.kind == .files else { return try await memory.removeCachedValue(at: path) }
            _ = try await self.actors.call(path, GateActor.Command.clear, as: Ignored.self)
        } then: {
        }
        erasure.found = erasure.found || erasure.runs + erasure.sessions > 0 || !traces.isEmpty
        if let failure { throw failure }
    }

    /// An erasure under a misspelled owner must not look done. The subjects of JWTs are unknown.
    private func checkOwnerExists() throws(MeshError) {
        guard let name = self.caller.name, !name.contains(":"),
            self.actors.mesh.definition(named: "apikey/" + name) == nil
        else { return }
        throw MeshError(
            .notFound, "there is no API key '\(name.prefix(64))', so nothing was erased",
            hint: "name the 'owner' that the user's runs show")
    }

    /// A caller's own data is within its reach even if the agent no longer is.
    private func traces(of user: EndUser) async throws -> [ActorPath] {
        try await UserTraces(user: user.key).all(in: self.engine).filter { path in
            guard self.caller.seesOthers, path.kind != .tool else { return true }
            return self.caller.mayUse(String(path.segments[path.kind == .memory ? 3 : 2]))
        }
    }

    /// Until none is left, since a run may start others while it is being canceled.
    private func deleteRuns(
        of user: EndUser, in sessions: [SessionPath], andOf actors: Set<String>?, _ erasure: inout Erasure
    ) async throws {
        var named = RunFilter()
        named.user = user.name
        let filters = [named] + sessions.map { RunFilter(agent: $0.agent, session: $0.name) }
        // The runs of any caller's evaluation of such a case have the user's words.
        var copies = RunFilter()
        copies.labels = [Self.copyLabel: user.key]
        let admin = self.engine.service(for: .admin)
        var found = Set<String>()
        var others = Set<String>()
        var open = [String]()
        var backoff = PollBackoff(for: Self.erasureWaitMax)
        defer { (erasure.runs, erasure.otherOwners) = (erasure.runs + found.count, others.sorted()) }
        for _ in 0..<Self.erasureRoundsMax {
            var ids = Set<String>()
            var runs = [(id: String, record: RunRecord)]()
            try await forEach(
                filters, atOnce: 4, { try await self.service.search.ids(matching: $0) }, then: { ids.formUnion($0) })
            try await forEach(Array(ids), atOnce: 64) {
                let record = try await self.service.record(of: $0)
                return ($0, record)
            } then: { id, record in
                guard let record, record.tags?.user ?? user.name == user.name else { return }
                if record.owner == self.caller.id {
                    runs.append((id, record))
                } else if record.tags?.user != nil {
                    others.insert(record.owner ?? "")
                }
            }
            for id in try await admin.search.ids(matching: copies) where !runs.contains(where: { $0.id == id }) {
                if let record = try await admin.record(of: id) { runs.append((id, record)) }
            }
            if let actors {
                let known = Set(runs.map(\.id))
                runs += try await self.runsOfActors(actors, for: user.name).filter { !known.contains($0.id) }
            }
            guard !runs.isEmpty else { return }
            found.formUnion(runs.map(\.id))
            open = []
            // Newest first, so that no run of a session begins when an earlier one ends.
            try await forEach(runs.sorted { $0.record.created > $1.record.created }, atOnce: 32) {
                try await self.cancelOrDelete($0.id, $0.record) ? nil : $0.id
            } then: { id in
                if let id { open.append(id) }
            }
            if !open.isEmpty, try await !backoff.wait() { break }
        }
        if let run = open.first, self.actors.mesh.isPaused {
            throw MeshError(
                .conflict, "run \(run) of this user was canceled, but cannot end while the mesh is paused",
                hint: "the erasure is incomplete; repeat it after 'meshnode resume'")
        }
        throw MeshError(
            .conflict,
            open.first.map { "run \($0) of this user was canceled, and has not ended yet" }
                ?? "new runs of this user keep starting",
            hint: "the erasure is incomplete; repeat it", retryAfter: .seconds(5))
    }

    /// Returns whether the run is gone.
    private func cancelOrDelete(_ id: String, _ record: RunRecord) async throws -> Bool {
        if let open = record.open {
            let command: RunActor.Command = open.undoing != nil && open.stall != nil ? .skipUndo : .cancel
            _ = try await self.actors.call(SystemPath.run(id), command, as: Ignored.self)
            return false
        }
        do { try await self.engine.service(for: .admin).delete(id) } catch let error as MeshError
            where [.notFound, .conflict].contains(error.code)
        {
            return error.code == .notFound
        }
        return true
    }
}

extension ActorPath {
    fileprivate var kind: SystemPath? { self.segments.dropFirst().first.flatMap { SystemPath(rawValue: String($0)) } }
}
