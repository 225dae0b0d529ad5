internal import MeshAPI
package import MeshJournal
internal import MeshRuns
package import MeshStore

extension BatchRows {
    /// Reads ahead, for rows that are asked for in ascending order.
    package struct Reader: Sendable {
        private static let readAheadBytes = 512 << 10

        fileprivate let blob: Blob
        fileprivate let offsets: [Int]
        fileprivate let actors: ActorClient
        fileprivate var window = (range: 0..<0, bytes: [UInt8]())

        package mutating func row(_ index: Int) async throws -> Row {
            let start = self.offsets[index]
            let end = self.offsets[index + 1]
            if start < self.window.range.lowerBound || end > self.window.range.upperBound {
                let range = start..<min(self.blob.size, max(end, start + Self.readAheadBytes))
                self.window = (range, try await self.actors.read(range, ofBlob: self.blob.id))
            }
            return try JSON.decode(
                from: Array(self.window.bytes.dropFirst(start - self.window.range.lowerBound).prefix(end - start)))
        }
    }

    /// Stores the rows as they arrive. The blob expires unless a run claims it.
    package init(through actors: ActorClient, from next: () async throws -> Row?) async throws {
        var offsets = [0]
        var fingerprint = ""
        var hasEnded = false
        let blob = try await Self.write(through: actors) {
            guard !hasEnded else { return nil }
            guard let bytes = try await next().map({ JSON.encode($0) }) else {
                hasEnded = true
                return JSON.encode(offsets)
            }
            guard offsets.count <= Self.countMax else { throw Self.tooLarge }
            offsets.append(offsets[offsets.count - 1] + bytes.count)
            fingerprint = digest(fingerprint, String(decoding: bytes, as: UTF8.self))
            return bytes
        }
        let count = offsets.count - 1
        self.init(count: count, blob: blob, offsetsStart: offsets[count], fingerprint: fingerprint)
    }

    package func reader(through actors: ActorClient) async throws -> Reader {
        let offsets = try await actors.read(self.offsetsStart..<self.blob.size, ofBlob: self.blob.id)
        return Reader(blob: self.blob, offsets: try JSON.decode(from: offsets), actors: actors)
    }

    func copy(through actors: ActorClient) async throws -> BatchRows {
        var copy = self
        var index = -1
        copy.blob = try await Self.write(through: actors) {
            index += 1
            return try await actors.piece(index, of: StoredBytes(blob: self.blob))
        }
        return copy
    }

    private static func write(through actors: ActorClient, _ next: () async throws -> [UInt8]?) async throws -> Blob {
        guard let stored = try await actors.write(upTo: Self.bytesMax, from: next) else { throw Self.tooLarge }
        if let blob = stored.blob { return blob }
        return try await actors.writeBlob(actors.read(stored))
    }
}
