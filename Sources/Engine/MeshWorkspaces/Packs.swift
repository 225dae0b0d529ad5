internal import MeshCore
package import MeshStore

/// Reads pieces, and keeps the last few chunks of their packs for the next ones.
///
/// It asks another node only for what this one has neither in a replica nor in an unpacked tree.
package final class PackReader {
    private static let keptMax = 16

    private let actors: ActorClient
    private var kept: [(pack: String, index: Int, bytes: [UInt8])] = []
    private var unpacked = UnpackedPieces()

    package init(_ actors: ActorClient) { self.actors = actors }

    /// Throws `notFound` if its pack is no longer kept.
    package func read(_ piece: Piece) async throws -> [UInt8] {
        var bytes: [UInt8] = []
        while bytes.count < piece.size {
            let (index, start) = (piece.offset + bytes.count).quotientAndRemainder(dividingBy: Blob.chunkBytes)
            let local = await self.localChunk(index, of: piece.pack)
            if local == nil, let whole = await self.unpacked.read(piece) { return whole }
            let chunk = if let local { local } else { try await self.fetchChunk(index, of: piece.pack) }
            guard start < chunk.count else { throw DamagedSnapshot() }
            bytes += chunk[start..<min(chunk.count, start + piece.size - bytes.count)]
        }
        return bytes
    }

    /// A file, or at least its first `bytesMax`.
    package func read(_ entry: FileEntry, bytesMax: Int = .max) async throws -> [UInt8] {
        var bytes: [UInt8] = []
        for piece in entry.pieces ?? [] where bytes.count < bytesMax { bytes += try await self.read(piece) }
        return bytes
    }

    private func localChunk(_ index: Int, of pack: String) async -> [UInt8]? {
        if let known = self.kept.last(where: { $0.index == index && $0.pack == pack }) { return known.bytes }
        let bytes = await self.actors.localChunk(index, of: Piece.blob(ofPack: pack))
        return bytes.map { self.keep($0, as: index, of: pack) }
    }

    private func fetchChunk(_ index: Int, of pack: String) async throws -> [UInt8] {
        let bytes = try await self.actors.piece(index, of: StoredBytes(blob: Piece.blob(ofPack: pack))) ?? []
        return self.keep(bytes, as: index, of: pack)
    }

    private func keep(_ bytes: [UInt8], as index: Int, of pack: String) -> [UInt8] {
        self.kept = self.kept.suffix(Self.keptMax - 1) + [(pack, index, bytes)]
        return bytes
    }
}

/// Gathers pieces into packs. A pack expires unless a `SnapshotActor` is told to hold it.
///
/// A pack is kept as long as any of its pieces. So small pieces have packs of their own, and never keep a large file's.
final class PackWriter {
    private struct Open {
        var id: String
        var capacity: Int
        var bytes: [UInt8] = []
    }

    private static let smallBytesMax = 60 << 10
    private static let chunksUsual = 16

    private let actors: ActorClient
    /// By whether they take small pieces.
    private var open: [Bool: Open] = [:]
    private var written: [String] = []
    /// See `Piece.lender(ofPack:)`.
    private let suffix: String
    /// Packs of one chunk lie in this actor's partition.
    var neighbor: ActorPath?
    /// Whether it has been given any content of a file.
    private(set) var hasContent = false
    /// See `ActorClient.forRemoval`.
    var isForRemoval = false

    init(_ actors: ActorClient, lender: String? = nil) {
        self.actors = actors
        self.suffix = lender.map { "." + $0 } ?? ""
    }

    private func newID(chunks: Int) -> String {
        guard self.suffix.isEmpty else { return "\(randomID().prefix(24))\(self.suffix)-\(chunks)" }
        return self.actors.packID(chunks: chunks, beside: self.neighbor)
    }

    func add(_ bytes: [UInt8], digest: String = "") async throws -> Piece {
        if !digest.isEmpty { self.hasContent = true }
        let isSmall = bytes.count <= Self.smallBytesMax || digest.isEmpty
        // Most steps change little, and releasing a pack costs a message for each chunk that it may have.
        var chunks = isSmall ? 1 : Self.chunksUsual
        if let full = self.open[isSmall], full.bytes.count + bytes.count > full.capacity {
            try await self.close(isSmall)
            chunks = Self.chunksUsual
        }
        chunks = max(chunks, (bytes.count + Blob.chunkBytes - 1) / Blob.chunkBytes)
        var pack =
            self.open.removeValue(forKey: isSmall)
            ?? Open(id: self.newID(chunks: chunks), capacity: chunks * Blob.chunkBytes)
        let piece = Piece(pack: pack.id, offset: pack.bytes.count, size: bytes.count, digest: digest)
        pack.bytes += bytes
        self.open[isSmall] = pack
        return piece
    }

    /// Afterwards all pieces can be read.
    func flush() async throws {
        for isSmall in [false, true] { try await self.close(isSmall) }
    }

    /// Frees what it has written, which nobody will hold.
    func discard() {
        for id in exchange(&self.written, with: []) { self.actors.discard(Piece.blob(ofPack: id)) }
    }

    private func close(_ isSmall: Bool) async throws {
        guard let pack = self.open.removeValue(forKey: isSmall) else { return }
        self.written.append(pack.id)
        let actors = self.isForRemoval ? self.actors.forRemoval : self.actors
        try await actors.write(pack.bytes, to: Piece.blob(ofPack: pack.id))
    }
}

extension FileEntry {
    /// Says where its bytes are, for as long as a snapshot with it is kept.
    package var reference: String {
        var ranges: [Piece] = []
        for piece in self.pieces ?? [] {
            if let last = ranges.last, last.pack == piece.pack, last.offset + last.size == piece.offset {
                ranges[ranges.count - 1].size += piece.size
            } else {
                ranges.append(Piece(pack: piece.pack, offset: piece.offset, size: piece.size, digest: ""))
            }
        }
        return ranges.map(\.text).joined(separator: " ")
    }

    /// A file that can only be read. Nil if the text is no `reference`.
    package init?(reference: String) {
        guard let pieces = try? reference[...].utf8.split(separator: 0x20).map(Piece.init(parsing:)) else { return nil }
        self.init(.file(pieces), mode: 0, modified: 0)
    }
}
