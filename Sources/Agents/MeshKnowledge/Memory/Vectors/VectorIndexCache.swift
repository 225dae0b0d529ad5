internal import MeshAPI
internal import MeshCore
internal import MeshStore
internal import Synchronization

/// The collections that this node has in memory. Each use first reads what their logs have gained.
final class VectorIndexCache: Sendable {
    /// The size limit for one collection.
    static let collectionBytesMax = 1 << 30
    /// Above this, the collections that were not used for the longest time are dropped.
    private static let bytesMax = 1 << 30

    private let indexes = Mutex<[ActorPath: (index: VectorIndex, used: ContinuousClock.Instant)]>([:])

    /// Includes every write that was acknowledged before the call.
    func current(of log: MemoryLog) async throws -> VectorIndex {
        var record = try await log.record()
        var index = self.cached(log.path, generation: record.generation)
        while index.count < record.log.count {
            let start = index.count
            let page = try await log.page(from: index.count, of: record)
            let blocks = try page.map { try JSON.decode(VectorBatch?.self, from: $0).map(VectorIndex.Block.init) }
            // The page may belong to a later generation if the log was cleared meanwhile.
            let latest = try await log.record()
            if latest.generation == record.generation {
                // Releases the copy, so that the cached index changes in place.
                index = VectorIndex(generation: "")
                self.apply(blocks, from: start, to: log.path, generation: record.generation)
            } else {
                record = latest
            }
            index = self.cached(log.path, generation: record.generation)
        }
        return index
    }

    /// Erases from the log what later entries have replaced.
    func collectGarbage(in log: MemoryLog) async throws {
        let generation = try await self.current(of: log).generation
        let garbage = self.indexes.withLock { indexes -> [Int] in
            guard indexes[log.path]?.index.generation == generation else { return [] }
            return indexes[log.path]?.index.garbage ?? []
        }
        for start in stride(from: 0, to: garbage.count, by: MemoryLogActor.erasuresMax) {
            let indexes = Array(garbage[start...].prefix(MemoryLogActor.erasuresMax))
            try await log.send(.erase(generation: generation, indexes: indexes))
        }
        // Only now, so that the next call repeats what has failed.
        self.indexes.withLock { [erased = Set(garbage)] indexes in
            guard indexes[log.path]?.index.generation == generation else { return }
            indexes[log.path]?.index.garbage.removeAll(where: erased.contains)
        }
    }

    private func cached(_ path: ActorPath, generation: String) -> VectorIndex {
        self.indexes.withLock { indexes in
            guard let index = indexes[path]?.index, index.generation == generation else {
                indexes[path] = (VectorIndex(generation: generation), .now)
                return VectorIndex(generation: generation)
            }
            indexes[path]?.used = .now
            return index
        }
    }

    /// Another task may have applied some of the blocks already.
    private func apply(_ blocks: [VectorIndex.Block?], from start: Int, to path: ActorPath, generation: String) {
        self.indexes.withLock { indexes in
            guard indexes[path]?.index.generation == generation else { return }
            for (offset, block) in blocks.enumerated() where indexes[path]?.index.count == start + offset {
                indexes[path]?.index.apply(block)
            }
            // Collections in use stay, or two large ones would keep evicting each other.
            while indexes.values.reduce(0, { $0 + $1.index.bytes }) > Self.bytesMax,
                let oldest = indexes.min(by: { $0.value.used < $1.value.used }),
                .now - oldest.value.used > .seconds(60),
                oldest.key != path
            {
                indexes[oldest.key] = nil
            }
        }
    }
}
