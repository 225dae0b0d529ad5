public import MeshAPI
public import MeshCore
internal import MeshPlacement

extension Runtime: ActorAdministration {
    private static let readTimeout = Duration.seconds(10)
    /// For a mailbox of a million messages.
    private static let eraseTimeout = Duration.seconds(120)
    private static let storedActorsPage = 256

    /// The cursor is a partition's index, a colon, and a position in that partition.
    public func storedActors(prefix: String, after: String?) async throws -> StoredActorsView {
        let cursor = (after ?? "0:").split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        guard cursor.count == 2, var index = UInt16(cursor[0]) else {
            throw MeshError(.invalidArgument, "'after' is not the 'next' of a page of actors")
        }
        var position = String(cursor[1])
        var actors: [StoredActorsView.Actor] = []
        while Int(index) < self.partitions.configuration.placement.partitions {
            guard actors.count < Self.storedActorsPage else {
                return StoredActorsView(actors: actors, next: "\(index):\(position)")
            }
            let request = ActorService.Request.list(partition: index, prefix: prefix, after: position)
            let page: StoredActorsView = try JSON.decode(
                from: await self.askLeader(request, of: Partition(index: index), timeout: Self.readTimeout))
            actors += page.actors
            position = page.next ?? ""
            if page.next == nil { index += 1 }
        }
        return StoredActorsView(actors: actors, next: nil)
    }

    public func records(of path: ActorPath, after: String?) async throws -> [UInt8] {
        try self.refuseDataOfSystemActor(at: path)
        return try await self.askLeader(
            .records(path: path.description, after: after), of: self.partitions.partition(of: path),
            timeout: Self.readTimeout)
    }

    public func erase(_ path: ActorPath) async throws {
        try self.refuseDataOfSystemActor(at: path)
        try await self.awaitMesh()
        do {
            _ = try await self.askLeader(
                .erase(path: path.description), of: self.partitions.partition(of: path), timeout: Self.eraseTimeout)
        } catch var error as MeshError {
            error.message += "; a part of \(path) may be deleted"
            throw error
        }
    }

    public func restart(definition name: String) async throws -> RestartView {
        guard ActorDefinition.isName(name), let applied = self.definitionTable[name], applied.definition != nil else {
            throw MeshError(
                .notFound, "there is no Actor definition '\(name.prefix(64))'", hint: "'meshnode get' lists them")
        }
        try await self.awaitMesh()
        let request = ActorService.Request.restart(
            revisions: [RegisteredKinds.revision(of: applied)], endsActivations: true)
        let missing = await withTaskGroup(of: NodeID?.self) { group in
            for node in Set(self.members + [self.localNode]) {
                group.addTask {
                    let answer = try? await self.ask(request, on: node, timeout: self.configuration.listingTimeout)
                    return answer == nil ? node : nil
                }
            }
            return await group.reduce(into: [String]()) { if let node = $1 { $0.append(self.name(of: node)) } }
        }
        return RestartView(name: name, missing: missing.sorted())
    }

    /// Applying an unchanged definition usually follows a fix to its program. A lost notice only lets the pause run out.
    func endPauses(of definitions: [AppliedDefinition]) {
        let actors = definitions.filter { $0.definition?.kind == ActorDefinition.actorKind }
        guard !actors.isEmpty else { return }
        let body = JSON.encode(
            ActorService.Request.restart(revisions: Set(actors.map(RegisteredKinds.revision)), endsActivations: false))
        for node in Set(self.members + [self.localNode]) {
            self.services.notify(Notice(to: node, service: ActorService.serviceName, body: body).encoded())
        }
    }

    func refuseDataOfSystemActor(at path: ActorPath) throws(MeshError) {
        guard let kind = self.installed.kind(at: path) else { return }
        throw MeshError(
            .invalidArgument, "\(path) is a system actor, whose data cannot be read or deleted directly",
            hint: "use the commands that manage '\(kind.name)' data, such as 'meshnode runs delete'")
    }

    /// Asks again while leadership moves. A node without a replica may not know the leader, and tries each member.
    func askLeader(
        _ request: ActorService.Request, of partition: Partition, timeout: Duration
    ) async throws -> [UInt8] {
        let deadline = MonotonicClock.now + Self.readTimeout
        var mayHaveActed = false
        while true {
            let leader = self.partitions.surroundings.service(of: partition)?.leader(of: partition)
            if leader != self.localNode { try await self.awaitMesh() }
            for node in [leader].compactMap(\.self) + self.possibleHolders.filter({ $0 != leader }) {
                do { return try await self.ask(request, on: node, timeout: timeout) } catch let error as MeshError
                    where error.code == .unavailable
                {
                    mayHaveActed = mayHaveActed || error.accepted != .no
                } catch var error as MeshError where error.code == .conflict && mayHaveActed {
                    error.hint = "an attempt at the previous leader may have taken effect; look before you repeat it"
                    error.accepted = .unknown
                    throw error
                }
            }
            guard MonotonicClock.now < deadline else {
                throw MeshError(
                    .unavailable, "no leader of partition \(partition.index) answered within \(Self.readTimeout)",
                    hint: "check it with 'meshnode partitions --lacking'", retryAfter: .seconds(1))
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    func ask(_ request: ActorService.Request, on node: NodeID, timeout: Duration) async throws -> [UInt8] {
        let answer = try await self.request(
            JSON.encode(request), of: ActorService.serviceName, on: node, timeout: timeout)
        return try ServiceAnswer(decoding: answer).result.get()
    }
}
