public import MeshAPI
internal import MeshCore

extension Runtime {
    public func actors(prefix: String) async throws -> ActorsView { try await self.actors(ActorQuery(prefix: prefix)) }

    /// A page of the actors on every member that answers in time; the others are named.
    public func actors(_ query: ActorQuery) async throws -> ActorsView {
        guard query.prefix.utf8.count <= ActorPath.bytesMax else {
            throw MeshError(.invalidArgument, "the prefix has more than \(ActorPath.bytesMax) bytes")
        }
        var (view, silent, leaderless) = await self.listing { await self.actors(query, on: $0) }
        view.missing = (view.missing + silent).sorted()
        view.leaderless = leaderless
        return view
    }

    private func actors(_ query: ActorQuery, on members: [NodeID]) async -> ActorsView {
        await withTaskGroup(of: (NodeID, ActorListing?).self) { group in
            for node in Set(members + [self.localNode]) {
                group.addTask {
                    let listing = await self.page(query, on: node)
                    return (node, listing)
                }
            }
            var view = ActorsView(actors: [], missing: [], leaderless: 0)
            for await (node, listing) in group {
                view.actors += listing?.actors ?? []
                if listing == nil { view.missing.append(self.name(of: node)) }
                // Beyond the end of one member's page, the actors of the others are not known to be next.
                if listing?.hasMore == true, let last = listing?.actors.last?.path {
                    view.next = min(view.next ?? last, last)
                }
            }
            if let end = view.next { view.actors.removeAll { $0.path > end } }
            view.actors.sort { ($0.path, $0.node) < ($1.path, $1.node) }
            if let limit = query.limit, view.actors.count > limit {
                view.actors.removeLast(view.actors.count - limit)
                view.next = view.actors.last?.path
            }
            return view
        }
    }

    private func page(_ query: ActorQuery, on node: NodeID) async -> ActorListing? {
        // This node's own list is worth waiting for, however long it is.
        let timeout = self.configuration.listingTimeout * (node == self.localNode ? 5 : 1)
        let request = ActorService.Request.page(query, limit: query.limit ?? self.configuration.listingMax)
        return try? ActorListing(
            decoding: await self.ask(request, on: node, timeout: timeout), node: self.name(of: node))
    }
}
