package import FoundationEssentials
internal import MeshAPI
package import MeshCore

/// Names bytes that are too many for one turn. This is a stored format, like `JournalEntry`.
///
/// A blob is written before anything refers to it. Its one owner claims it in the turn that stores the reference, and
/// releases it in the turn that removes the reference. A blob that is never claimed expires.
package struct Blob: Codable, Hashable, Sendable {
    package static let chunkBytes = 512 << 10

    package var id: String
    package var size: Int

    package init(id: String, size: Int) { (self.id, self.size) = (id, size) }

    private enum CodingKeys: String, CodingKey { case id, size }

    var chunkCount: Int { (self.size + Self.chunkBytes - 1) / Self.chunkBytes }

    package func chunk(_ index: Int) -> ActorPath { SystemPath.blob(self.id, String(index)) }
}

/// Bytes as an actor stores them: a few in place, and more as a blob.
package struct StoredBytes: Codable, Hashable, Sendable {
    package static let inlineBytesMax = 8 << 10

    package var data: Data?
    package var blob: Blob?

    package init(data: Data? = nil, blob: Blob? = nil) { (self.data, self.blob) = (data, blob) }

    private enum CodingKeys: String, CodingKey { case data, blob }

    package var size: Int { self.blob?.size ?? self.data?.count ?? 0 }
}

extension ActorTurn {
    var ownedBlobs: [Blob] { (try? self.load("blobs", as: [Blob].self)) ?? [] }

    /// Claims a blob until the actor's state is removed.
    package mutating func own(_ blob: Blob?) {
        guard let blob else { return }
        self.store(self.ownedBlobs + [blob], as: "blobs")
        self.claim(blob)
    }

    /// Releases those of the actor's blobs that have these ids.
    mutating func disown(_ ids: Set<String>) {
        guard case let owned = self.ownedBlobs, owned.contains(where: { ids.contains($0.id) }) else { return }
        for blob in owned where ids.contains(blob.id) { self.release(blob) }
        self.store(owned.filter { !ids.contains($0.id) }, as: "blobs")
    }

    package mutating func claim(_ blob: Blob?) { self.send(.claim, to: blob) }
    package mutating func release(_ blob: Blob?) { self.send(.release, to: blob) }

    private mutating func send(_ verb: ChunkActor.Verb, to blob: Blob?) {
        guard let blob else { return }
        self.answer.sendings.append(TurnAnswer.Sending(to: blob.chunk(0), verb.message(count: blob.chunkCount)))
    }
}

extension ActorClient {
    /// Well below `ChunkActor.unclaimedLife`.
    private static let writeTimeMax = Duration.seconds(30 * 60)

    package func writeBlob(_ bytes: [UInt8]) async throws -> Blob {
        let blob = Blob(id: randomID(), size: bytes.count)
        try await self.write(bytes, to: blob)
        return blob
    }

    /// Stores a blob whose id was chosen before. Its size may be an upper bound.
    package func write(_ bytes: [UInt8], to blob: Blob) async throws {
        for start in stride(from: 0, to: bytes.count, by: Blob.chunkBytes) {
            try await self.put(bytes[start...].prefix(Blob.chunkBytes), at: start / Blob.chunkBytes, of: blob)
        }
    }

    /// Stores the pieces that `next` returns, and holds about one chunk in memory. Nil if they exceed `bytesMax`.
    package func write(upTo bytesMax: Int, from next: () async throws -> [UInt8]?) async throws -> StoredBytes? {
        let deadline = ContinuousClock.now + Self.writeTimeMax
        // Until it is claimed, the blob is taken to be as long as it may become.
        let reserved = Blob(id: randomID(), size: bytesMax)
        var buffer = [UInt8]()
        var size = 0
        var written = 0
        var isComplete = false
        defer { if written > 0, !isComplete { self.discard(reserved) } }
        while let piece = try await next() {
            size += piece.count
            guard size <= bytesMax else { return nil }
            guard ContinuousClock.now < deadline else {
                throw MeshError(.deadlineExceeded, "the upload took more than 30 minutes")
            }
            buffer += piece
            while buffer.count >= Blob.chunkBytes {
                try await self.put(buffer.prefix(Blob.chunkBytes), at: written, of: reserved)
                buffer.removeFirst(Blob.chunkBytes)
                written += 1
            }
        }
        guard size > StoredBytes.inlineBytesMax else { return StoredBytes(data: Data(buffer)) }
        let blob = Blob(id: reserved.id, size: size)
        if !buffer.isEmpty { try await self.put(buffer[...], at: written, of: blob) }
        isComplete = true
        return StoredBytes(blob: blob)
    }

    /// Frees a blob that no owner will claim, sooner than its expiry would.
    package func discard(_ blob: Blob?) {
        guard let blob else { return }
        Task { try? await self.send(ChunkActor.Verb.release.message(count: blob.chunkCount), to: blob.chunk(0)) }
    }

    /// Nil after the last piece.
    package func piece(_ index: Int, of stored: StoredBytes) async throws -> [UInt8]? {
        guard let blob = stored.blob else { return index == 0 ? Array(stored.data ?? Data()) : nil }
        guard index < blob.chunkCount else { return nil }
        let chunk = try await self.chunk(index, of: blob)
        guard !chunk.isEmpty else { throw MeshError(.notFound, "the value was deleted while it was being read") }
        return chunk
    }

    package func read(_ stored: StoredBytes) async throws -> [UInt8] {
        var bytes = [UInt8]()
        var index = 0
        while let piece = try await self.piece(index, of: stored) {
            bytes += piece
            index += 1
        }
        return bytes
    }

    package func read(_ range: Range<Int>, ofBlob id: String) async throws -> [UInt8] {
        let stored = StoredBytes(blob: Blob(id: id, size: range.upperBound))
        var bytes = [UInt8]()
        var index = range.lowerBound / Blob.chunkBytes
        while let piece = try await self.piece(index, of: stored) {
            bytes += piece
            index += 1
        }
        return Array(bytes.dropFirst(range.lowerBound % Blob.chunkBytes).prefix(range.count))
    }
}
