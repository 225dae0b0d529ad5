package import MeshStore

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

    /// The buckets with their totals, so that no use of a large snapshot has to visit all entries.
    final class Content: Sendable {
        let root: Piece?
        let buckets: [UInt8: Bucket]
        let count: Int
        let size: Int
        /// How many buckets need each pack.
        let uses: [String: Int]

        /// It counts only the buckets that differ from those of `earlier`.
        init(_ buckets: [UInt8: Bucket], at root: Piece?, after earlier: Content? = nil) {
            var uses = earlier?.uses ?? [:]
            for (index, old) in earlier?.buckets ?? [:] where buckets[index] !== old {
                for pack in old.packs { uses[pack] = uses[pack].flatMap { $0 > 1 ? $0 - 1 : nil } }
            }
            for (index, new) in buckets where earlier?.buckets[index] !== new {
                for pack in new.packs { uses[pack, default: 0] += 1 }
            }
            self.root = root
            self.buckets = buckets
            self.count = buckets.values.reduce(0) { $0 + $1.entries.count }
            self.size = buckets.values.reduce(0) { $0 + $1.size }
            self.uses = uses
            if root != nil { ManifestCache.add(self) }
        }
    }

    package let snapshot: Snapshot
    let content: Content

    init(_ snapshot: Snapshot, content: Content) {
        self.snapshot = snapshot
        self.content = content
    }

    package init(emptyIn store: String) { self.init(Snapshot(emptyIn: store), content: Content([:], at: nil)) }

    /// Throws `notFound` if the snapshot is no longer kept.
    package init(loading snapshot: Snapshot, using actors: ActorClient) async throws {
        var content = Content([:], at: nil)
        if let root = snapshot.root {
            let reader = PackReader(actors)
            // The cache does not know whether it is still kept.
            let list = try await reader.read(root)
            if let known = ManifestCache.content(at: root) {
                content = known
            } else {
                content = Content(try await Self.buckets(listedIn: list, reading: reader), at: root)
            }
        }
        self.init(snapshot, content: content)
    }

    private static func buckets(listedIn list: [UInt8], reading reader: PackReader) async throws -> [UInt8: Bucket] {
        let listed = try StoredLines.decode(list).map { line -> (index: UInt8, piece: Piece) in
            guard let index = UInt8(Substring(line.prefix(2)), radix: 16) else { throw DamagedSnapshot() }
            return (index, try Piece(parsing: line.dropFirst(3)))
        }
        var buckets: [UInt8: Bucket] = [:]
        for (index, piece) in listed.sorted(by: { $0.piece.precedes($1.piece) }) {
            buckets[index] = ManifestCache.bucket(at: piece)
            guard buckets[index] == nil else { continue }
            let entries = try StoredLines.decode(await reader.read(piece)).map(FileEntry.parse)
            buckets[index] = Bucket(Dictionary(entries) { $1 }, at: piece)
        }
        return buckets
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

    var buckets: [UInt8: Bucket] { self.content.buckets }
    package var count: Int { self.content.count }
    package var size: Int { self.content.size }
    package var packs: Set<String> { Set(self.content.uses.keys).union([self.snapshot.root?.pack].compactMap(\.self)) }

    /// The number of its files and links.
    package var fileCount: Int { self.buckets.values.reduce(0) { $0 + $1.entries.values.count { !$0.isDirectory } } }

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
        guard self.content !== other.content else { return [] }
        var paths: [WorkPath] = []
        for index in UInt8.min...UInt8.max where self.buckets[index]?.piece != other.buckets[index]?.piece {
            let new = self.buckets[index]?.entries ?? [:]
            let old = other.buckets[index]?.entries ?? [:]
            for (path, entry) in new where old[path] != entry { paths.append(path) }
            paths += old.keys.filter { new.index(forKey: $0) == nil }
        }
        return paths.sorted()
    }
}

extension Piece {
    /// In this order, pieces need the fewest reads.
    package func precedes(_ other: Piece) -> Bool { (self.pack, self.offset) < (other.pack, other.offset) }
}
