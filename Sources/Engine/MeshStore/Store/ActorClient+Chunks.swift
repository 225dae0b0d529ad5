internal import MeshAPI
internal import MeshCore
internal import MeshPlacement

// How the chunks of blobs travel between nodes.
extension ActorClient {
    /// Chunks share their links and logs with all other messages. With few of them under way from each node, the wait of
    /// such a message does not grow with the number of transfers.
    private static let turns = (reads: Permits(1), puts: Permits(1))
    /// After this time a chunk goes without its turn.
    private static let transferWaitMax = Duration.seconds(60)
    /// A blob of this size, such as a value of a run, takes no turns.
    private static let smallChunksMax = 2
    /// A chunk that takes longer has filled its link. A pause follows, so that a run does not wait behind another chunk
    /// for each of its commits.
    private static let slowChunk = Duration.milliseconds(250)
    private static let pauseMax = Duration.milliseconds(500)

    /// Nil unless this node's replica has the chunk.
    package func localChunk(_ index: Int, of blob: Blob) async -> [UInt8]? {
        await (self.mesh as? any LocalReplicas)?.localValue(ChunkActor.key, of: blob.chunk(index))
    }

    /// Empty if there is no such chunk.
    func chunk(_ index: Int, of blob: Blob) async throws -> [UInt8] {
        if let bytes = await self.localChunk(index, of: blob) { return bytes }
        return try await self.transfer(
            ChunkActor.Verb.read.message(), to: blob.chunk(index), as: .durable,
            taking: blob.chunkCount > Self.smallChunksMax ? Self.turns.reads : nil)
    }

    func put(_ bytes: ArraySlice<UInt8>, at index: Int, of blob: Blob) async throws {
        let verb: ChunkActor.Verb = self.isForRemoval ? .putForRemoval : .put
        var message = verb.message(count: blob.chunkCount)
        message += bytes
        // The log would have a durable message beside the state that it becomes. The reply to an ephemeral one also
        // waits for the commit of that state.
        _ = try await self.transfer(
            message, to: blob.chunk(index), as: .ephemeral,
            taking: blob.chunkCount > Self.smallChunksMax && bytes.count > Blob.chunkBytes / 4 ? Self.turns.puts : nil)
    }

    private func transfer(_ body: [UInt8], to path: ActorPath, as delivery: MeshAPI.Delivery, taking turns: Permits?)
        async throws
        -> [UInt8]
    {
        // A mesh in memory has no links.
        let waits = self.mesh is any LocalReplicas
        let permit = waits ? await turns?.wait(in: "", timeout: Self.transferWaitMax) : nil
        let began = ContinuousClock.now
        defer {
            if let permit, case let took = ContinuousClock.now - began, took > Self.slowChunk {
                MeshAPI.Alarm.set(within: min(took / 4, Self.pauseMax)) { permit.release() }
            } else {
                permit?.release()
            }
        }
        // A partition without a leader must not stop the transfers to the others.
        return try await self.send(
            body, to: path, as: delivery, isLarge: permit != nil, failed: { _ in permit?.release() })
    }
}
