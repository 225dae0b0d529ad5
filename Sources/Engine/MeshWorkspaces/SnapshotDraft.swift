internal import MeshAPI
package import MeshCore
internal import MeshPlacement
package import MeshStore

/// Changes to a snapshot, which `save` makes into the next one. It stores only the chunks that are new.
package final class SnapshotDraft {
    private static let chunkBytesMin = 64 << 10
    private static let chunksMax = 128
    /// Above this, a chunk is worth a search among those of all files.
    private static let searchAfterBytes = 256 << 10
    /// Each entry beyond this count raises that size.
    private static let cheapSearchCount = 50_000
    /// The ids of a snapshot's packs travel in one message. Those that it borrows are limited in their base.
    private static let packsMax = 2_000

    /// As of the last `save`.
    package private(set) var base: Manifest
    package let reader: PackReader
    private let writer: PackWriter
    private var changes: [WorkPath: FileEntry?] = [:]
    /// By their digests.
    private var known: [String: Piece] = [:]
    private var knowsAll = false
    private var newBytes = 0
    private var count: Int
    private var size: Int

    /// With `isOfBase`, other stores can borrow the packs that it writes.
    package init(_ base: Manifest, using actors: ActorClient, isOfBase: Bool = false) {
        self.base = base
        self.reader = PackReader(actors)
        self.writer = PackWriter(actors, lender: isOfBase ? base.snapshot.store : nil)
        self.count = base.count
        self.size = base.size
    }

    package subscript(path: WorkPath) -> FileEntry? { self.changes[path] ?? self.base[path] }

    /// Throws if it has more than a snapshot may.
    package func checkLimits(adding bytes: Int = 0) throws(MeshError) {
        guard self.count <= WorkspaceLimits.count, bytes <= WorkspaceLimits.bytes - self.size else {
            throw WorkspaceLimits.refusal
        }
    }

    /// Sets or removes just this entry. The caller sees to it that every entry's parent is a directory.
    package func replace(_ path: WorkPath, with entry: FileEntry?) {
        let old = self[path]
        self.remember(old)
        self.count += (entry == nil ? 0 : 1) - (old == nil ? 0 : 1)
        self.size += (entry?.size ?? 0) - (old?.size ?? 0)
        self.changes[path] = entry == self.base[path] ? nil : .some(entry)
    }

    /// The file or link that stands where the path needs a directory.
    func obstacle(above path: WorkPath) -> WorkPath? {
        // Above an entry there are only directories.
        let nearest = sequence(first: path, next: \.parent).dropFirst().first { self[$0] != nil }
        return nearest.flatMap { self[$0]?.isDirectory == true ? nil : $0 }
    }

    /// Adds the directories above the entry, and removes what is in its way.
    package func set(_ path: WorkPath, to entry: FileEntry) {
        if let parent = path.parent, self[parent]?.isDirectory != true {
            self.set(parent, to: FileEntry(.directory, mode: 0o755))
        }
        if !entry.isDirectory { self.remove(path) }
        self.replace(path, with: entry)
    }

    /// Removes the entry and those below it. Nil stands for the top directory.
    package func remove(_ top: WorkPath?) {
        if let top, self[top]?.isDirectory != true { return self.replace(top, with: nil) }
        for path in self.base.paths(where: { $0.isWithin(top) }) + self.changes.keys.filter({ $0.isWithin(top) }) {
            self.replace(path, with: nil)
        }
    }

    /// Stores the content for a path. `next` returns exactly as many bytes as it is asked for.
    ///
    /// Chunks have a fixed size, so appending to a file, or changing it in place, stores little.
    package func store(for path: WorkPath, size: Int, next: (Int) async throws -> [UInt8]) async throws
        -> FileEntry.Content
    {
        self.remember(self[path])
        var pieces = [Piece]()
        let chunkBytes = Self.chunkBytes(forSize: size)
        for start in stride(from: 0, to: size, by: chunkBytes) {
            pieces.append(try await self.piece(for: try await next(min(chunkBytes, size - start))))
        }
        return .file(pieces)
    }

    /// Clients compute a `FileVersion` from the same chunks, so this is a format.
    static func chunkBytes(forSize size: Int) -> Int {
        var chunkBytes = Self.chunkBytesMin
        while chunkBytes * Self.chunksMax < size { chunkBytes *= 2 }
        return chunkBytes
    }

    package func write(_ bytes: [UInt8], to path: WorkPath, mode: Int, modified: Int? = nil) async throws {
        var offset = 0
        let content = try await self.store(for: path, size: bytes.count) { count in
            defer { offset += count }
            return Array(bytes[offset..<offset + count])
        }
        self.set(path, to: FileEntry(content, mode: mode, modified: modified))
    }

    /// Adds entries of another store's snapshot, with their parents among them. It reads only the chunks that are new here.
    package func copy(_ entries: [(path: WorkPath, entry: FileEntry)], until deadline: ContinuousClock.Instant)
        async throws
    {
        let pieces = entries.flatMap { $0.entry.pieces ?? [] }.sorted { $0.precedes($1) }
        for piece in pieces where self.known[piece.digest] == nil {
            guard ContinuousClock.now < deadline else {
                throw MeshError(.deadlineExceeded, "copying the files took too long", hint: "leave out some files")
            }
            let isOwn = Piece.lender(ofPack: piece.pack) == self.base.snapshot.store
            self.known[piece.digest] =
                isOwn ? piece : try await self.writer.add(self.reader.read(piece), digest: piece.digest)
        }
        for (path, var entry) in entries {
            if let pieces = entry.pieces { entry.content = .file(pieces.compactMap { self.known[$0.digest] }) }
            self.replace(path, with: entry)
        }
    }

    /// Whether its changes leave fewer entries, and store no new content.
    package var onlyRemoves: Bool { self.count < self.base.count && !self.writer.hasContent }

    /// A node that is low on disk takes it if it `onlyRemoves`, or if it `followsRemoval` in another draft.
    @discardableResult
    package func save(followsRemoval: Bool = false) async throws -> Manifest {
        guard !self.changes.isEmpty else { return self.base }
        try self.checkLimits()
        self.writer.isForRemoval = followsRemoval || self.onlyRemoves
        defer { self.writer.isForRemoval = false }
        if case let packs = self.base.content.uses.keys, packs.count > Self.packsMax,
            packs.count(where: self.owns) > Self.packsMax
        {
            try await self.emptySmallestPacks()
        }
        var buckets = self.base.buckets
        for (index, changes) in Dictionary(grouping: self.changes, by: { Manifest.bucket(of: $0.key) }) {
            var entries = buckets.removeValue(forKey: index)?.entries ?? [:]
            for (path, entry) in changes { entries[path] = entry }
            guard !entries.isEmpty else { continue }
            let stored = StoredLines.encode(entries.map { $1.line(at: $0) })
            buckets[index] = Manifest.Bucket(entries, at: try await self.writer.add(stored))
        }
        var snapshot = self.base.snapshot
        snapshot.root = buckets.isEmpty ? nil : try await self.writer.add(Manifest.root(listing: buckets))
        try await self.writer.flush()
        self.base = Manifest(snapshot, content: Manifest.Content(buckets, at: snapshot.root, after: self.base.content))
        self.changes = [:]
        return self.base
    }

    /// It takes effect in `base` at once.
    package func setScratch(_ mark: ScratchMark?) {
        var snapshot = self.base.snapshot
        snapshot.scratch = mark
        self.base = Manifest(snapshot, content: self.base.content)
    }

    /// Puts its further small packs into the actor's partition, whose leader then needs no other node to read them.
    package func keepSmallPacks(beside actor: ActorPath) { self.writer.neighbor = actor }

    /// Frees all that it has stored. None of its snapshots may be used afterwards.
    package func discard() { self.writer.discard() }

    private func owns(_ pack: String) -> Bool {
        Piece.lender(ofPack: pack).map { $0 == self.base.snapshot.store } ?? true
    }

    private func remember(_ entry: FileEntry?) {
        for piece in entry?.pieces ?? [] { self.known[piece.digest] = piece }
    }

    private func piece(for bytes: [UInt8]) async throws -> Piece {
        let digest = contentDigest(of: bytes)
        // The search visits every entry, so a large snapshot needs more to gain.
        let worthBytes = max(Self.searchAfterBytes, 16 * (self.base.count - Self.cheapSearchCount))
        if self.known[digest] == nil, !self.knowsAll, self.newBytes + bytes.count > worthBytes {
            for bucket in self.base.buckets.values { bucket.entries.values.forEach(self.remember) }
            self.knowsAll = true
        }
        if let piece = self.known[digest] { return piece }
        let piece = try await self.writer.add(bytes, digest: digest)
        self.known[digest] = piece
        self.newBytes += bytes.count
        return piece
    }

    /// Moves the pieces of the half of its own packs that has the fewest bytes in use.
    private func emptySmallestPacks() async throws {
        let entries = self.base.entries()
        var used: [String: Int] = [:]
        for piece in entries.flatMap({ $0.entry.pieces ?? [] }) { used[piece.pack, default: 0] += piece.size }
        used = used.filter { self.owns($0.key) }
        let smallest = Set(used.sorted { $0.value < $1.value }.prefix(used.count / 2).map(\.key))
        for (path, _) in entries {
            guard var entry = self[path], var pieces = entry.pieces else { continue }
            for (index, piece) in pieces.enumerated() where smallest.contains(piece.pack) {
                pieces[index] = try await self.writer.add(try await self.reader.read(piece), digest: piece.digest)
            }
            entry.content = .file(pieces)
            self.replace(path, with: entry)
        }
    }
}
