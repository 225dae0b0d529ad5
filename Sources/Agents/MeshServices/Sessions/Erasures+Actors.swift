internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshPlacement
internal import MeshStore
internal import MeshWorkers

// An actor's user belongs to the actor's namespace, and not to an owner. The runs that it starts have their worker's key.
extension Erasures {
    /// Each round removes up to `UserActors.countMax` findings.
    private static let actorRoundsMax = 1_000

    /// The namespace whose actors it erases. An admin of the mesh chooses one by naming an owner in it.
    var actorsNamespace: String? {
        self.caller.namespace ?? self.caller.id.flatMap(self.service.namespaces.namespace(ofOwner:))
    }

    /// Whether the caller may erase this actor for its user, with the runs that it has started.
    private func mayErase(actor path: ActorPath) -> Bool {
        let namespace = self.service.namespaces.namespace(ofActor: path)
        return namespace == self.actorsNamespace && self.caller.mayErase(actor: path, in: namespace)
    }

    private var personalClasses: [ActorDefinition] {
        self.engine.mesh.definitions(ofKind: WorkerActorSpec.kind).filter { $0.userTemplate != nil }
    }

    /// Erases the user's actors, and adds their paths to `erased`. It returns when none of them has anything left.
    func eraseActors(of user: String, into erased: inout Set<String>, _ erasure: inout Erasure) async throws {
        let classes = self.personalClasses.filter { $0.team == self.actorsNamespace }.map(\.name)
        guard !classes.isEmpty, let actors = self.engine.mesh.administration else { return }
        var backoff = PollBackoff(for: Self.erasureWaitMax)
        for _ in 0..<Self.actorRoundsMax {
            let found = try await self.engine.gather(UserActors(user: user, definitions: classes))
            let allowed = try found.filter { self.mayErase(actor: try ActorPath($0.actor)) }
            let warning = "actors of this user were not erased, because that takes an admin or a key with their paths"
            if allowed.count < found.count, !erasure.warnings.contains(warning) { erasure.warnings.append(warning) }
            guard !allowed.isEmpty else { return }
            if found.count == UserActors.countMax || !erased.isSuperset(of: allowed.map(\.actor)) {
                backoff = PollBackoff(for: Self.erasureWaitMax)
            } else if try await !backoff.wait() {
                break
            }
            erased.formUnion(allowed.map(\.actor))
            try await forEach(Array(Dictionary(grouping: allowed, by: \.actor)), atOnce: 16) {
                try await Self.erase($0.value, of: ActorPath($0.key), in: actors)
            } then: {
            }
        }
        throw MeshError(
            .conflict, "actors of this user keep getting messages, or a run that one has asked for has not started yet",
            hint: "the erasure is incomplete; repeat it", retryAfter: .seconds(5))
    }

    private static func erase(_ findings: [UserActors.Finding], of path: ActorPath, in actors: any ActorAdministration)
        async throws
    {
        var replies: [String] = []
        var deadLetters: [DeadLetterID] = []
        for finding in findings {
            if case .reply(let key) = finding.kind { replies.append(key) }
            if case .deadLetter(let text) = finding.kind, let id = DeadLetterID(text) { deadLetters.append(id) }
        }
        try await actors.eraseForUser(path, replies: replies, deadLetters: deadLetters)
    }

    /// The owners under which an admin of the mesh finds actors of this user in other namespaces.
    func ownersOfOtherActors(of user: String) async throws -> [String] {
        guard self.caller.isMeshAdmin else { return [] }
        let others = Dictionary(grouping: self.personalClasses.filter { $0.team != self.actorsNamespace }, by: \.team)
        var owners: [String] = []
        for (team, classes) in others {
            let found = try await self.engine.gather(UserActors(user: user, definitions: classes.map(\.name)))
            if !found.isEmpty { owners.append(team.map { $0 + "/node:actors" } ?? "") }
        }
        return owners
    }

    /// Whether it may erase all that a worker's key has of the user. That key may serve actors beyond its paths.
    func mayEraseAllRuns(of user: String, under owner: String?) async throws -> Bool {
        guard self.caller.role != .admin else { return true }
        let admin = self.engine.service(for: .admin)
        var filter = RunFilter()
        filter.user = EndUser.shortened(user)
        for id in try await admin.search.ids(matching: filter) {
            guard let record = try await admin.record(of: id), record.owner == owner else { continue }
            guard let path = record.tags?.actor.flatMap({ try? ActorPath($0) }), self.mayErase(actor: path) else {
                return false
            }
        }
        return true
    }

    /// The owners of workers in the namespace that have sessions, files or memory of the user. Those outlast the runs
    /// that lead to them, and nothing else tells whether an actor has started these runs.
    func workersKeys(withDataOf user: String) async throws -> [String] {
        let team = self.actorsNamespace
        guard self.caller.role == .admin, self.personalClasses.contains(where: { $0.team == team }) else { return [] }
        var owners: [String?] = [team.map { $0 + "/node:actors" }]
        for key in self.engine.mesh.definitions(ofKind: "APIKey").compactMap(\.json)
        where ["worker", "admin"].contains(key["role"]?.string) && key["namespace"]?.string == team {
            owners.append((key["owner"] ?? key["name"])?.string)
        }
        var found: [String] = []
        for owner in owners where owner != self.caller.id {
            let traces = try await UserTraces(user: EndUser(user, owner: owner).key).all(in: self.engine)
            if !traces.isEmpty { found.append(owner ?? "") }
        }
        return found
    }

    /// The runs that the user's actors have started, and those that other actors have started for the user.
    func runsOfActors(_ actors: Set<String>, for user: String) async throws -> [(id: String, record: RunRecord)] {
        let admin = self.engine.service(for: .admin)
        var filters = actors.map { actor in
            var filter = RunFilter()
            filter.actor = actor
            return filter
        }
        if !self.engine.mesh.definitions(ofKind: WorkerActorSpec.kind).isEmpty {
            filters.append(RunFilter())
            filters[filters.count - 1].user = EndUser.shortened(user)
        }
        var ids = Set<String>()
        try await forEach(filters, atOnce: 4, { try await admin.search.ids(matching: $0) }, then: { ids.formUnion($0) })
        var runs: [(id: String, record: RunRecord)] = []
        try await forEach(Array(ids), atOnce: 64) {
            let record = try await admin.record(of: $0)
            return ($0, record)
        } then: { id, record in
            guard let record, let path = record.actor.flatMap({ try? ActorPath($0) }), self.mayErase(actor: path),
                actors.contains(path.description) || record.tags?.user == EndUser.shortened(user)
            else { return }
            runs.append((id, record))
        }
        return runs
    }
}
