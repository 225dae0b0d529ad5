internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshRaft

// One node's share of a page of states. It finds the paths first, and then reads only the states that the page needs.
extension PartitionNode {
    private static let stateScanTime = Duration.seconds(10)
    /// A pattern may match few of the actors below its prefix.
    private static let scannedMin = 256
    private static let statesPerRead = 16
    /// A larger state is left out of the listing, and fetched in slices.
    private static let listedBytesMax = 256 << 10
    private static let listingBytesMax = 1 << 20
    private static let sliceBytes = 3 << 19

    func states(_ query: StateQuery, in partitions: [Partition]) async throws -> StateListing {
        try await self.confirmLeadership(ofAll: partitions)
        var (paths, listing) = try await self.paths(for: query, in: partitions)
        var bytes = 0
        for (partition, all) in Dictionary(grouping: paths, by: self.partition(of:)) {
            for start in stride(from: 0, to: all.count, by: Self.statesPerRead) {
                paths = all[start...].prefix(Self.statesPerRead).filter { $0.description <= listing.end ?? "\u{7F}" }
                for actor in try await self.states(at: paths, in: partition, bytesMax: Self.listedBytesMax) {
                    listing.actors.append(actor)
                    bytes += actor.byteCount
                }
                guard bytes > Self.listingBytesMax else { continue }
                listing.actors.sort { $0.path < $1.path }
                while bytes > Self.listingBytesMax { bytes -= listing.actors.removeLast().byteCount }
                listing.end = listing.actors.last?.path.description
            }
        }
        // A replica that was removed or found damaged meanwhile has answered with nothing.
        try await self.confirmLeadership(ofAll: partitions)
        return listing
    }

    /// Returns the paths in order, and an empty listing that ends where they do.
    private func paths(for query: StateQuery, in partitions: [Partition]) async throws -> ([ActorPath], StateListing) {
        let pattern = try PathPattern(query.pattern)
        var actors = ActorQuery(prefix: pattern.prefix)
        (actors.after, actors.definitions) = (query.after, query.definitions)
        let scan = ActorScan(
            node: self, partitions: partitions, query: actors, hidden: ["/meshnode/"],
            count: max(query.limit, Self.scannedMin), deadline: MonotonicClock.now + Self.stateScanTime)
        let answer = await firstResult { scan.read(after: query.after, done: $0) }
        guard let found = answer ?? nil else { throw MeshError(.deadlineExceeded, "the listing took too long") }
        let scanned = found.map(\.path).sorted()
        let matches = scanned.filter(pattern.matches)
        let paths = Array(matches.prefix(query.limit))
        let end = matches.count > paths.count ? paths.last : scanned.count >= scan.count ? scanned.last : nil
        return (paths, StateListing(actors: [], end: end?.description))
    }

    /// Leaves out actors that do not exist. A state of `bytesMax` or more is empty.
    private func states(at paths: [ActorPath], in partition: Partition, bytesMax: Int) async throws -> [ListedState] {
        guard !paths.isEmpty else { return [] }
        let reads = paths.flatMap { path in
            let prefix = PartitionKeys.values(of: path)
            return ActorRecords.versionReads(of: path)
                + [.range(prefix: prefix, start: prefix, limit: .max, bytesMax: bytesMax)]
        }
        guard let lists = await firstResult(of: { self.read(reads, of: partition, $0) }), lists.count == reads.count
        else { throw Self.notLeader(of: partition) }
        var actors: [ListedState] = []
        for (index, path) in paths.enumerated() {
            guard let record = try ActorRecords.record(in: Array(lists[3 * index..<3 * index + 2])) else { continue }
            let stored = lists[3 * index + 2]
            let values = try stored.map {
                StorageEntry(
                    key: PartitionKeys.stateKey(of: $0.key, path: path), value: try StateValue(decoding: $0.value).bytes
                )
            }
            guard values.last?.key != StateChange.unfinishedImportKey else { continue }
            if values.isEmpty {
                guard record.life != nil || record.timerCount > 0, try await self.presence(of: path).isWhole else {
                    continue
                }
            }
            var actor = ListedState(path: path, version: record.version, values: values)
            if max(stored.byteCount, actor.state.count) >= bytesMax { actor.state = [] }
            actors.append(actor)
        }
        return actors
    }

    /// The listing has the actor with a part of its state, unless it does not exist. It ends there if more follows.
    func slice(of path: ActorPath, from offset: Int) async throws -> StateListing {
        let partition = self.partition(of: path)
        try await self.confirmLeadership(of: partition)
        let found = try await self.states(at: [path], in: partition, bytesMax: .max)
        try await self.confirmLeadership(of: partition)
        guard var actor = found.first else { return StateListing(actors: [], end: nil) }
        let rest = actor.state.dropFirst(max(0, offset))
        actor.state = Array(rest.prefix(Self.sliceBytes))
        return StateListing(actors: [actor], end: rest.count > Self.sliceBytes ? path.description : nil)
    }

    func confirmLeadership(ofAll partitions: [Partition]) async throws {
        let unconfirmed: [Partition]? = await firstResult { done in
            let answers = Gathering<Partition>(of: partitions.count, done: done)
            for partition in partitions { self.confirmLeadership(of: partition) { answers.add($0 ? [] : [partition]) } }
        }
        if let partition = (unconfirmed ?? partitions).first { throw Self.notLeader(of: partition) }
    }
}
