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
                    "it may be down: check 'meshnode members'; its log is also on "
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
