internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

/// Serves `ActorAdministration`, `ActorOperations` and the list of actors for the partitions that this node leads.
struct ActorService: MeshService {
    enum Request: Codable, Sendable {
        case list(partition: UInt16, prefix: String, after: String)
        case records(path: String, after: String?)
        case erase(path: String)
        case eraseTraces(path: String, replies: [String])
        case restore(path: String)
        case restart(revisions: Set<UInt64>, endsActivations: Bool)
        case page(ActorQuery, limit: Int)
        case census
        case events(EventRequest)
        /// With `showsCode`, the first member of the state is the version of the code that stored it, or null.
        case watch(path: String, known: UInt64?, showsCode: Bool?)
        case patch(path: String, StatePatch)
        case head(path: String)
        case lastChange(path: String)
        case unblock(path: String, HeadMessage, isSkipping: Bool)
        case deadLetters(ids: [String])
    }

    static let serviceName = "meshnode.actors"
    private static let scanTime = Duration.seconds(10)

    let name = Self.serviceName
    /// The node owns its services.
    weak var node: PartitionNode?

    /// A node that does not lead the partition answers `unavailable`.
    func answer(_ request: [UInt8]) async -> [UInt8] {
        let result: Result<[UInt8], MeshError>
        do { result = .success(try await self.perform(JSON.decode(from: request))) } catch {
            result = .failure(error as? MeshError ?? MeshError(.internalError, "cannot read an actor's data: \(error)"))
        }
        return ServiceAnswer(result: result).encoded()
    }

    func receive(notice: [UInt8]) {
        guard case .restart(let revisions, let endsActivations)? = try? JSON.decode(Request.self, from: notice) else {
            return
        }
        self.node?.restart(revisions, endingActivations: endsActivations)
    }

    private func perform(_ request: Request) async throws -> [UInt8] {
        guard let node = self.node else { throw MeshError(.unavailable, "the node is shutting down") }
        switch request {
        case .list(let index, let prefix, let after):
            return JSON.encode(try await node.storedActors(in: Partition(index: index), prefix: prefix, after: after))
        case .records(let path, let after): return try await node.records(of: ActorPath(path), after: after)
        case .erase(let path): try await node.erase(ActorPath(path))
        case .eraseTraces(let path, let replies): try await node.eraseTraces(of: ActorPath(path), replies: replies)
        case .restore(let path): return JSON.encode(try await node.restore(ActorPath(path)))
        case .restart(let revisions, let endsActivations): node.restart(revisions, endingActivations: endsActivations)
        case .page(let query, let limit):
            let deadline = MonotonicClock.now + Self.scanTime
            try await node.confirmLeaderships()
            let found = await firstResult { node.list(query, limit: limit, until: deadline, done: $0) }
            guard var listing = found ?? nil else { throw MeshError(.deadlineExceeded, "the listing took too long") }
            if query.limit != nil, !query.isOnlyStuck { listing.actors = listing.actors.map(node.completed) }
            return listing.encoded()
        case .events(let request): return try await node.answer(request)
        case .census:
            try await node.confirmLeaderships()
            return JSON.encode(node.census)
        case .watch(let path, let known, let showsCode):
            return JSON.encode(
                try await node.snapshot(of: ActorPath(path), unless: known, showsCode: showsCode == true))
        case .patch(let path, let patch): return JSON.encode(try await node.patch(ActorPath(path), patch))
        case .head(let path): return JSON.encode(try await node.head(of: ActorPath(path)))
        case .lastChange(let path): return JSON.encode(try await node.lastChange(of: ActorPath(path)))
        case .unblock(let path, let head, let isSkipping):
            try await node.unblock(ActorPath(path), at: head, isSkipping: isSkipping)
        case .deadLetters(let ids):
            return JSON.encode(await node.views(ofDeadLetters: ids.compactMap { DeadLetterID($0) }))
        }
        return []
    }
}

extension PartitionNode {
    private static let listingPage = 256

    func partition(of path: ActorPath) -> Partition { self.configuration.placement.partition(of: path) }

    fileprivate func restart(_ revisions: Set<UInt64>, endingActivations: Bool) {
        self.hosted.definitionsChanged()
        self.surroundings.submitToAll(.restart(revisions: revisions, endsActivations: endingActivations))
    }

    fileprivate func erase(_ path: ActorPath) async throws {
        try await self.operate(on: path, expecting: .erased) { .erase(path, $0) }
    }

    func operate(
        on path: ActorPath, expecting success: PartitionAnswer, _ request: (Requester) -> PartitionRequest
    ) async throws {
        let partition = self.partition(of: path)
        let answer = await firstResult { done in self.surroundings.operate(in: partition, request: request, done: done)
        }
        if case .refused(let error)? = answer { throw error }
        guard answer == success else { throw Self.notLeader(of: partition) }
    }

    /// `after` and `next` are paths, or texts that sort between paths.
    fileprivate func storedActors(in partition: Partition, prefix: String, after: String) async throws
        -> StoredActorsView
    {
        let reads = [PartitionKeys.busyActors, PartitionKeys.actorsAtRest].map { key in
            StateRead.range(prefix: key(prefix), start: key(after) + [0], limit: Self.listingPage, bytesMax: .max)
        }
        let lists = try await self.readAsLeader(reads, of: partition).map { entries in
            entries.map { String(decoding: $0.key.dropFirst(), as: UTF8.self) }
        }
        // Beyond the end of a full list, the other one is not known to be next.
        let end = lists.filter { $0.count == Self.listingPage }.compactMap(\.last).min()
        let kinds = self.hosted.kinds
        let actors = lists.joined().filter { $0 <= end ?? $0 }.sorted().compactMap { try? ActorPath($0) }
            .filter { kinds.installed.kind(at: $0) == nil }
            .map { StoredActorsView.Actor(path: $0.description, definition: (try? kinds.target(of: $0).name) ?? "") }
        // System actors may be millions, so the listing jumps over their prefix. Paths sort before DEL.
        let hidden = kinds.installed.hiddenPrefixes(listing: "").first { end?.hasPrefix($0) == true }
        return StoredActorsView(actors: actors, next: hidden.map { $0 + "\u{7F}" } ?? end)
    }

    static func notLeader(of partition: Partition) -> MeshError {
        MeshError(.unavailable, "the leader of partition \(partition.index) is changing", retryAfter: .seconds(1))
    }
}

/// The first value that `start` passes to its callback; nil if the task is cancelled before.
func firstResult<Value: Sendable>(of start: (@escaping @Sendable (Value) -> Void) -> Void) async -> Value? {
    let (values, continuation) = AsyncStream.makeStream(of: Value.self, bufferingPolicy: .bufferingOldest(1))
    start { continuation.yield($0) }
    for await value in values { return value }
    return nil
}
