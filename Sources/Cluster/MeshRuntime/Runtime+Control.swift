public import MeshAPI
public import MeshCore
internal import MeshMembership
public import MeshPlacement

// What the APIs ask besides sending.

extension Runtime {
    /// The definitions of one kind, or of all kinds if `kind` is nil.
    public func definitions(kind: String? = ActorDefinition.actorKind) -> [DefinitionView] {
        self.definitionTable.all.filter { kind == nil || $0.definition?.kind == kind }.map {
            self.view(of: $0, change: "active")
        }
    }

    func view(of applied: AppliedDefinition, change: String) -> DefinitionView {
        var view = DefinitionView(
            kind: applied.definition?.kind ?? ActorDefinition.actorKind,
            name: ActorDefinition.name(inKey: applied.name), path: applied.definition?.path.description ?? "",
            version: applied.version,
            origin: self.name(of: applied.origin), change: change, source: applied.definition?.source ?? "")
        if view.name != applied.name { view.key = applied.name }
        return view
    }

    /// Actors on every member that answers in time; the others are named.
    public func actors(prefix: String) async throws -> ActorsView {
        guard prefix.utf8.count <= ActorPath.bytesMax else {
            throw MeshError(.invalidArgument, "the prefix has more than \(ActorPath.bytesMax) bytes")
        }
        let (view, silent, leaderless) = await self.listing { await self.actors(prefix: prefix, on: $0) }
        return ActorsView(actors: view.actors, missing: (view.missing + silent).sorted(), leaderless: leaderless)
    }

    private func actors(prefix: String, on members: [NodeID]) async -> ActorsView {
        let local = self.directory.localID
        let deadline = MonotonicClock.now + self.configuration.listingTimeout
        return await withTaskGroup(of: (NodeID, [ActorView]?).self) { group in
            group.addTask {
                let actors = await self.localActors(prefix: prefix)
                return (local, actors)
            }
            for peer in members where peer != local {
                group.addTask {
                    let body = await self.ask(peer, .actors(prefix: prefix), deadline: deadline)
                    let listing = body.flatMap { try? ActorListing(decoding: $0, node: self.name(of: peer)) }
                    return (peer, listing?.actors)
                }
            }
            var view = ActorsView(actors: [], missing: [], leaderless: 0)
            for await (node, actors) in group {
                if let actors { view.actors += actors } else { view.missing.append(self.name(of: node)) }
            }
            view.actors.sort { ($0.path, $0.node) < ($1.path, $1.node) }
            return view
        }
    }

    private func localActors(prefix: String) async -> [ActorView] {
        await withCheckedContinuation { continuation in
            self.list(prefix: prefix, node: self.name(of: self.directory.localID)) {
                continuation.resume(returning: $0)
            }
        }
    }

    func list(prefix: String, node: String, done: @escaping @Sendable ([ActorView]) -> Void) {
        self.partitions.list(prefix: prefix, node: node, limit: self.configuration.listingMax, done: done)
    }

    /// The log lines of a member.
    public func logs(of node: NodeID, _ query: LogQuery) async throws -> LogsView {
        let name = self.name(of: node)
        guard node != self.directory.localID else {
            return LogsView(node: node.description, name: name, page: self.journal.logs(query))
        }
        let deadline = MonotonicClock.now + self.configuration.listingTimeout
        guard let body = await self.ask(node, .logs(query), deadline: deadline) else {
            throw MeshError(
                .unavailable, "\(name) did not send its log within \(self.configuration.listingTimeout)",
                hint:
                    "it may be down or run an older version: check 'meshnode members'; its log is also on "
                    + "its standard error", retryAfter: .seconds(1))
        }
        do {
            return LogsView(node: node.description, name: name, page: try EventJournal.Page(decodingLogs: body))
        } catch {
            throw MeshError(
                .internalError, "the log that \(name) sent cannot be read: \(error)",
                hint: "its version differs: read the log with the meshnode on that machine")
        }
    }

    /// The body of the answer; nil if none came in time.
    func ask(_ peer: NodeID, _ query: QueryFrame, deadline: Instant) async -> [UInt8]? {
        let frame = query.encoded()
        let answer = await self.requests.perform(to: peer, deadline: deadline) { number in
            guard case .queued = self.transmit(PeerFrame(kind: .query, correlation: number, body: frame), to: peer)
            else { return self.requests.answered(number, by: peer, .disconnected) }
        }
        guard case .listing(let body) = answer else { return nil }
        return body
    }
}
