internal import MeshCore

/// Copies one file from a member that has it.
struct PeerDownload {
    enum Outcome { case verified, corrupt, broken }

    private struct Chunk: Sendable {
        var offset: Int
        var bytes: [UInt8]?
        var roundTrip: Duration
    }

    /// Chunks that have been asked for and are not written yet.
    private static let window = 4

    let checksum: String
    let holder: PeerFiles.Holder
    let peers: PeerFiles

    /// Continues the part. After `broken` it has what arrived, and after `corrupt` it is empty.
    func run(into part: PartialFile, progress: (String) -> Void) async throws -> Outcome {
        try part.expect(size: self.holder.size)
        progress("copying from \(self.holder.name)")
        try await self.transfer(into: part)
        try Task.checkCancellation()
        guard part.size == self.holder.size else { return .broken }
        if try await part.finish() == self.checksum { return .verified }
        try part.restart()
        return .corrupt
    }

    private func transfer(into part: PartialFile) async throws {
        let (checksum, holder, peers) = (self.checksum, self.holder, self.peers)
        try await withThrowingTaskGroup(of: Chunk.self) { group in
            defer { group.cancelAll() }
            var (asked, pending, size) = (part.size, 0, ChunkSize())
            var arrived: [Int: [UInt8]] = [:]
            while part.size < holder.size {
                while pending < Self.window, asked < holder.size {
                    let range = asked..<(asked + min(size.bytes, holder.size - asked))
                    group.addTask {
                        let began = ContinuousClock.now
                        let bytes = await peers.read(range, of: checksum, from: holder.node)
                        return Chunk(offset: range.lowerBound, bytes: bytes, roundTrip: ContinuousClock.now - began)
                    }
                    (asked, pending) = (range.upperBound, pending + 1)
                }
                if let bytes = arrived.removeValue(forKey: part.size) {
                    try await part.append(bytes)
                    pending -= 1
                } else {
                    guard let chunk = try await group.next(), let bytes = chunk.bytes else { return }
                    arrived[chunk.offset] = bytes
                    size.observe(roundTrip: chunk.roundTrip)
                }
            }
        }
    }
}
