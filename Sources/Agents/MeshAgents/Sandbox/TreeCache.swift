internal import Glibc
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshRuns
internal import MeshSandbox
internal import MeshServices
package import MeshStore
package import MeshWorkspaces
internal import Synchronization

/// The workspaces, layers and images that this node has unpacked. It is never the truth, so it starts empty.
package final class TreeCache: Sendable {
    private struct Idle {
        var tree: WorkTree
        var since = ContinuousClock.now

        var bytes: Int { self.tree.bytes + (self.tree.scratch?.bytes ?? 0) }
    }

    private struct State {
        /// The one that was used last is at the end.
        var idle: [Idle] = []
        /// The names of all trees that are in use or idle. Everything else but layers and images is removed.
        var names: Set<String> = []
    }

    /// For the trees that are not in use.
    private static let idleMax = (count: 64, bytes: 16 << 30, time: Duration.seconds(3_600))
    /// For the layers that no tree has, and again for the images that no call has.
    private static let sharedMax = (bytes: 16 << 30, time: Duration.seconds(7 * 86_400))
    /// For the layers that no tree has, since each keeps all entries of its base in memory.
    private static let idleLayersMax = (count: 64, entries: 1_000_000)
    private static let tidyPeriod = Duration.seconds(2)
    /// A root daemon's sandboxes run as this user.
    private static let nobody: UInt32 = 65_534

    private static let installed = Mutex<TreeCache?>(nil)

    /// Nil outside a node.
    package static var ofNode: TreeCache? {
        get { Self.installed.withLock { $0 } }
        set {
            Self.installed.withLock { $0 = newValue }
            UnpackedPieces.use(newValue)
        }
    }

    /// The free bytes that a sandbox must leave on the disk.
    let reserve: Int
    let path: String
    let actors: ActorClient
    let layers = SharedTrees<SharedLayer.Unpacked>()
    /// By their digests.
    let images = SharedTrees<ImagePull.Unpacked>()
    /// What each tag stood for at its last lookup, by `SandboxImage.tagKey`.
    let tags = Mutex<[String: String]>([:])
    /// The digests and names of images that did not fit into the emptied cache, with the bytes that were free then.
    let oversized = Mutex<[String: (free: Int, until: ContinuousClock.Instant)]>([:])
    let overlayProbe = Mutex<(works: Task<Bool, Never>, until: ContinuousClock.Instant)?>(nil)
    private let state = Mutex(State())

    /// `path` is absolute, and is created when it is needed.
    package init(at path: String, reserve: Int, actors: ActorClient) {
        self.path = path
        self.reserve = reserve
        self.actors = actors
    }

    var emptyDraft: SnapshotDraft { SnapshotDraft(Manifest(emptyIn: "trial"), using: self.actors) }

    /// Lends a tree that has the draft's files. If `body` throws, a process may still be writing, so the tree is removed.
    func withTree<Value>(
        for draft: SnapshotDraft, over layer: SharedLayer? = nil, scratch: [WorkPath] = [],
        _ body: (inout WorkTree) async throws -> Value
    ) async throws -> Value {
        let wanted = draft.base
        let name = randomID()
        let (known, holder) = self.takeTrees(for: wanted.snapshot, over: layer, orReserve: name)
        var taken = [known?.name ?? name, holder?.name].compactMap(\.self)
        do {
            try await self.makeRoom(for: wanted.size - (known?.manifest.size ?? layer?.content.size ?? 0))
            var tree =
                try known
                ?? WorkTree(named: name, in: self.directory(), at: self.path, store: wanted.snapshot.store, over: layer)
            try await tree.restore(wanted, reading: draft.reader, scratch: scratch)
            if var holder {
                try await ScratchSpace.move(from: &holder, to: &tree)
                self.state.withLock { [holder] in $0.idle.append(Idle(tree: holder)) }
                taken.removeLast()
            }
            let value = try await body(&tree)
            self.state.withLock { [tree] in $0.idle.append(Idle(tree: tree)) }
            self.evict()
            return value
        } catch {
            self.state.withLock { [taken] in $0.names.subtract(taken) }
            throw Self.explained(error)
        }
    }

    /// The idle tree that is nearest to the snapshot, and the one that has its scratch space if that is another.
    private func takeTrees(for wanted: Snapshot, over layer: SharedLayer?, orReserve name: String) -> (
        known: WorkTree?, holder: WorkTree?
    ) {
        func fits(_ tree: WorkTree) -> Bool { tree.layer?.claim.name == layer?.claim.name }
        return self.state.withLock { state in
            func take(_ isWanted: (WorkTree) -> Bool) -> WorkTree? {
                state.idle.lastIndex { $0.tree.manifest.snapshot.store == wanted.store && isWanted($0.tree) }
                    .map { state.idle.remove(at: $0).tree }
            }
            let holder = take { wanted.scratch != nil && $0.scratch?.mark == wanted.scratch }
            if let holder, fits(holder) { return (holder, nil) }
            let known = take { fits($0) && $0.manifest.snapshot == wanted } ?? take(fits)
            if known == nil { state.names.insert(name) }
            return (known, holder)
        }
    }

    /// Lends an empty directory with its path, and removes it afterwards.
    func withDirectory<Value>(_ body: (LocalDirectory, String) async throws -> Value) async throws -> Value {
        let name = randomID()
        self.state.withLock { _ = $0.names.insert(name) }
        defer { self.state.withLock { _ = $0.names.remove(name) } }
        let value = try await self.filling(name) { try await body($0, self.path + "/" + name) }
        await self.remove(name)
        return value
    }

    /// Creates a directory with a name that the cache keeps. If `body` throws, it is removed at once.
    func filling<Value>(_ name: String, _ body: (LocalDirectory) async throws -> Value) async throws -> Value {
        do {
            let directory = try self.directory()
            try directory.createDirectory(name)
            return try await body(directory.directory(WorkPath(name)))
        } catch {
            await self.remove(name)
            throw Self.explained(error)
        }
    }

    private static func explained(_ error: any Error) -> any Error {
        guard let failure = error as? LocalFileError else { return error }
        return AgentError(.toolUnavailable, "the workspace does not work on this node's disk: \(failure)")
    }

    /// Removes the trees whose snapshots were deleted or erased, and what earlier processes have left, until it is canceled.
    package func run() async {
        repeat {
            let due = self.state.withLock { $0.idle.filter { .now - $0.since >= Self.tidyPeriod } }
            var gone = Set<String>()
            for idle in due {
                // A tree that cannot be asked about is removed too, so that an erasure reaches a node that is cut off.
                let actors = ActorClient(mesh: self.actors.mesh, timeout: .seconds(gone.isEmpty ? 20 : 2))
                if (try? await Self.isNeeded(idle, using: actors)) != true { gone.insert(idle.tree.name) }
            }
            self.evict { gone.contains($0.tree.name) && .now - $0.since >= Self.tidyPeriod }
            await self.dropDeletedLayers()
            self.layers.trim(to: Self.sharedMax)
            self.layers.trim(to: Self.idleLayersMax) { $0.layer?.content.base.count ?? 0 }
            self.images.trim(to: Self.sharedMax)
            await self.removeUnused()
        } while (try? await Task.sleep(for: Self.tidyPeriod * 2)) != nil
    }

    /// Removes the tree that has been idle longest, or else such a layer or image. Returns false if none is idle.
    package func dropOldest() async -> Bool {
        if let name = self.state.withLock({ $0.idle.first?.tree.name }) {
            self.evict { $0.tree.name == name }
        } else if let key = self.layers.idle.first?.key {
            self.layers.drop(key)
        } else if let key = self.images.idle.first?.key {
            self.images.drop(key)
        } else {
            return false
        }
        await self.removeUnused()
        return true
    }

    /// Removes all that is idle. Returns false if that has gained no room worth another try.
    func dropIdle() async -> Bool {
        let before = self.freeBytes
        self.evict { _ in true }
        self.layers.trim(to: (-1, .zero))
        self.images.trim(to: (-1, .zero))
        await self.removeUnused()
        return self.freeBytes - before > 16 << 20
    }

    /// Removes what an earlier process has left, before there is a cache.
    package static func empty(at path: String) {
        guard let directory = try? LocalDirectory(at: path) else { return }
        for (name, _) in (try? directory.list()) ?? [] { try? directory.remove(name) }
    }

    private static func isNeeded(_ idle: Idle, using actors: ActorClient) async throws -> Bool {
        if let scratch = idle.tree.scratch { return try await scratch.owner.needs(scratch.mark, using: actors) }
        let snapshot = idle.tree.manifest.snapshot
        guard let root = snapshot.root, !idle.tree.isDirty || .now - idle.since < .seconds(60) else { return false }
        return try await actors.keeps([root.pack], in: snapshot.store)
    }

    private func directory() throws -> LocalDirectory {
        // The path lasts for the calls. If they fail, opening the directory says why.
        _ = unsafe mkdir(self.path, 0o700)
        guard geteuid() == 0 else { return try LocalDirectory(at: self.path) }
        // The supervisor goes from its tree to a layer or an image by their names, which that user cannot list.
        _ = unsafe chmod(self.path, 0o711)
        return try LocalDirectory(at: self.path, owner: Self.nobody)
    }

    var freeBytes: Int { (try? self.directory().freeBytes) ?? .max }

    /// Whether its file system is mounted `noexec`.
    package var forbidsPrograms: Bool { (try? self.directory().forbidsPrograms) == true }

    /// Drops the oldest of what is idle until the bytes fit, and nothing if they would not fit even then.
    func makeRoom(for bytes: Int) async throws {
        func fits(gaining gain: Int = 0) -> Bool { self.freeBytes - max(0, bytes) >= self.reserve - gain }
        guard !fits() else { return }
        await self.removeUnused()
        let idleBytes = self.state.withLock { $0.idle.reduce(0) { $0 + $1.bytes } }
        // A layer becomes idle when the last tree over it is dropped.
        let sharedBytes = self.layers.bytes + self.images.idle.reduce(0) { $0 + $1.bytes }
        if fits(gaining: idleBytes + sharedBytes) {
            while !fits(), await self.dropOldest() {}
        }
        guard bytes > 1 << 20, !fits() else { return }
        throw AgentError(
            .toolUnavailable, "this node's disk has no room for the workspace, which needs \(bytes >> 20) MiB more",
            hint: "free some space on the disk of its data directory")
    }

    private func evict(where isGone: (Idle) -> Bool = { _ in false }) {
        self.state.withLock { state in
            var kept = [Idle]()
            var bytes = 0
            for idle in state.idle.reversed() {
                if isGone(idle) || kept.count == Self.idleMax.count || bytes + idle.bytes > Self.idleMax.bytes
                    || .now - idle.since > Self.idleMax.time
                {
                    state.names.remove(idle.tree.name)
                } else {
                    kept.insert(idle, at: 0)
                    bytes += idle.bytes
                }
            }
            state.idle = kept
        }
    }

    /// What cannot be removed now is tried again in the next round.
    private func removeUnused() async {
        _ = try? await BlockingWork.run { _ in
            let directory = try LocalDirectory(at: self.path)
            let found = try directory.list()
            let needed = self.state.withLock { $0.names }.union(self.layers.names + self.images.names)
            for (name, _) in found where !needed.contains(String(decoding: name, as: UTF8.self)) {
                try? directory.remove(name)
            }
        }
    }

    private func remove(_ name: String) async {
        _ = try? await BlockingWork.run { _ in try LocalDirectory(at: self.path).remove(Array(name.utf8)) }
    }
}

extension TreeCache: UnpackedTrees {
    package var unpacked: [(manifest: Manifest, files: [LocalDirectory])] {
        self.state.withLock { $0.idle.map(\.tree) }.map { tree in
            let upper = try? tree.top.directory(WorkPath("state"))
            return (tree.manifest, [upper, tree.layer?.files].compactMap(\.self))
        }
    }

    package func perform(_ read: @escaping @Sendable () throws -> [UInt8]) async throws -> [UInt8] {
        try await BlockingWork.run { _ in try read() }
    }
}
