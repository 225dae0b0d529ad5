package import MeshStore
internal import Synchronization

/// The entries of a snapshot. Every entry's parent is a directory among them.
///
/// They are stored in 256 buckets by the hash of their paths, so that a change stores only its buckets and their list.
package struct Manifest: Sendable {
    final class Bucket: Sendable {
        let piece: Piece
        let entries: [WorkPath: FileEntry]
        /// The size of its files.
        let size: Int
        /// The part of that which is not in the packs of a base.
        let ownSize: Int
        let packs: Set<String>

        init(_ entries: [WorkPath: FileEntry], at piece: Piece) {
            let pieces = entries.values.flatMap { $0.pieces ?? [] }
            self.entries = entries
            self.piece = piece
            self.size = pieces.reduce(0) { $0 + $1.size }
            self.packs = Set(pieces.map(\.pack) + [piece.pack])
            let lent = self.packs.filter { Piece.lender(ofPack: $0) != nil }
            self.ownSize = pieces.reduce(0) { $0 + (lent.contains($1.pack) ? 0 : $1.size) }
        }
    }

    package static let countMax = 50_000
    package static let bytesMax = 2 << 30
    package static let limits = "50,000 files and directories, or 2 GiB"

    private static let cachedEntriesMax = 4 * countMax
    /// The buckets that this node has used lately.
    private static let cache = Mutex<(buckets: [Piece: Bucket], entries: Int)>(([:], 0))

    package let snapshot: Snapshot
    let buckets: [UInt8: Bucket]

    init(_ snapshot: Snapshot, buckets: [UInt8: Bucket]) {
        self.snapshot = snapshot
        self.buckets = buckets
        Self.cache.withLock { cache in
            if cache.entries > Self.cachedEntriesMax { cache = ([:], 0) }
            for bucket in buckets.values where cache.buckets.updateValue(bucket, forKey: bucket.piece) == nil {
                cache.entries += bucket.entries.count
            }
        }
    }

    package init(emptyIn store: String) { self.init(Snapshot(emptyIn: store), buckets: [:]) }

    /// Throws `notFound` if the snapshot is no longer kept.
    package init(loading snapshot: Snapshot, using actors: ActorClient) async throws {
        let reader = PackReader(actors)
        func lines(_ piece: Piece) async throws -> [Substring.UTF8View] {
            try StoredLines.decode(await reader.read(piece))
        }
        var listed: [(index: UInt8, piece: Piece)] = []
        if let root = snapshot.root {
            listed = try await lines(root).map { line in
                guard let index = UInt8(Substring(line.prefix(2)), radix: 16) else { throw DamagedSnapshot() }
                return (index, try Piece(parsing: line.dropFirst(3)))
            }
        }
        var buckets: [UInt8: Bucket] = [:]
        for (index, piece) in listed.sorted(by: { $0.piece.precedes($1.piece) }) {
            buckets[index] = Self.cache.withLock { $0.buckets[piece] }
            guard buckets[index] == nil else { continue }
            let entries = try await lines(piece).map(FileEntry.parse)
            buckets[index] = Bucket(Dictionary(entries) { $1 }, at: piece)
        }
        self.init(snapshot, buckets: buckets)
    }

    /// The stored form of the list of buckets.
    static func root(listing buckets: [UInt8: Bucket]) -> [UInt8] {
        let lines = buckets.map { index, bucket in
            (index < 16 ? "0" : "") + String(index, radix: 16) + " " + bucket.piece.text
        }
        return StoredLines.encode(lines)
    }

    /// The upper byte of FNV-1a, which is part of the stored format.
    static func bucket(of path: WorkPath) -> UInt8 {
        var hash: UInt32 = 0x811C_9DC5
        for byte in path.text.utf8 { hash = (hash ^ UInt32(byte)) &* 0x0100_0193 }
        return UInt8(truncatingIfNeeded: (hash &* 0x9E37_79B1) >> 24)
    }

    package subscript(path: WorkPath) -> FileEntry? { self.buckets[Self.bucket(of: path)]?.entries[path] }

    package var count: Int { self.buckets.values.reduce(0) { $0 + $1.entries.count } }
    package var size: Int { self.buckets.values.reduce(0) { $0 + $1.size } }

    package var packs: Set<String> {
        self.buckets.values.reduce(into: Set([self.snapshot.root?.pack].compactMap(\.self))) { $0.formUnion($1.packs) }
    }

    /// The entry of a path and those below it, in order. Nil stands for the top directory.
    package func entries(within top: WorkPath? = nil) -> [(path: WorkPath, entry: FileEntry)] {
        self.buckets.values.flatMap { $0.entries.filter { $0.key.isWithin(top) } }.sorted { $0.key < $1.key }
            .map { ($0.key, $0.value) }
    }

    package func paths(where isIncluded: (WorkPath) -> Bool) -> [WorkPath] {
        self.buckets.values.flatMap { $0.entries.keys.filter(isIncluded) }.sorted()
    }

    /// The paths whose entries differ in any way, in order.
    package func changes(since other: Manifest) -> [WorkPath] {
        var paths: [WorkPath] = []
        for index in UInt8.min...UInt8.max where self.buckets[index]?.piece != other.buckets[index]?.piece {
            let new = self.buckets[index]?.entries ?? [:]
            let old = other.buckets[index]?.entries ?? [:]
            paths += new.keys.filter { new[$0] != old[$0] } + old.keys.filter { new[$0] == nil }
        }
        return paths.sorted()
    }
}

extension Piece {
    /// In this order, pieces need the fewest reads.
    package func precedes(_ other: Piece) -> Bool { (self.pack, self.offset) < (other.pack, other.offset) }
}
