internal import Synchronization

/// The snapshots that a node has unpacked on its disk.
package protocol UnpackedTrees: Sendable {
    /// The one that was used last is at the end. Each file is in the first of the directories that has it.
    var unpacked: [(manifest: Manifest, files: [LocalDirectory])] { get }
    /// Calls `read` on a thread that may block.
    func perform(_ read: @escaping @Sendable () throws -> [UInt8]) async throws -> [UInt8]
}

/// Finds pieces in this node's unpacked trees, for a node that has no replica of their packs.
package struct UnpackedPieces {
    private struct Place: Sendable {
        var files: [LocalDirectory]
        var path: WorkPath
        var offset: Int
    }

    private static let trees = Mutex<(any UnpackedTrees)?>(nil)

    /// The trees as they were at the first read. All places in a tree share its descriptors.
    private var unpacked: [(manifest: Manifest, files: [LocalDirectory])]?
    private var places: [Piece: Place] = [:]
    private var indexedPacks: Set<String> = []
    /// The trees of one base have most of their buckets in common.
    private var indexedBuckets: Set<Piece> = []

    package static func use(_ trees: (any UnpackedTrees)?) { Self.trees.withLock { $0 = trees } }

    /// A program may change a tree at any time, so only bytes with the piece's digest count.
    mutating func read(_ piece: Piece) async -> [UInt8]? {
        guard !piece.digest.isEmpty, let trees = Self.trees.withLock({ $0 }) else { return nil }
        if self.indexedPacks.insert(piece.pack).inserted { self.indexBuckets(with: piece.pack, in: trees) }
        guard let place = self.places[piece] else { return nil }
        let bytes = try? await trees.perform {
            let files = place.files.compactMap { try? $0.directory(place.path.parent).open(place.path.name) }
            guard let file = files.first else { return [] }
            try file.seek(to: place.offset)
            return try file.read(piece.size)
        }
        return bytes.map(contentDigest) == piece.digest ? bytes : nil
    }

    /// It notes their pieces of all packs, so that no bucket is visited twice.
    private mutating func indexBuckets(with pack: String, in trees: any UnpackedTrees) {
        let unpacked = self.unpacked ?? trees.unpacked
        self.unpacked = unpacked
        for tree in unpacked.reversed() {
            for bucket in tree.manifest.buckets.values
            where bucket.packs.contains(pack) && self.indexedBuckets.insert(bucket.piece).inserted {
                for (path, entry) in bucket.entries {
                    var offset = 0
                    for piece in entry.pieces ?? [] {
                        if self.places[piece] == nil {
                            self.places[piece] = Place(files: tree.files, path: path, offset: offset)
                        }
                        offset += piece.size
                    }
                }
            }
        }
    }
}
