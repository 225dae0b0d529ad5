internal import Glibc
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshRuns
internal import MeshServices
package import MeshStore
package import MeshWorkspaces
internal import Synchronization

/// The workspaces that this node has unpacked. It is never the truth, so it starts empty.
package final class TreeCache: Sendable {
    private struct Idle {
        var tree: WorkTree
        var since = ContinuousClock.now
    }

    private struct State {
        /// The one that was used last is at the end.
        var idle: [Idle] = []
        /// The names of all trees that are in use or idle. Everything else in the directory is removed.
        var names: Set<String> = []
    }

    /// For the trees that are not in use.
    private static let idleMax = (count: 64, bytes: 8 << 30, time: Duration.seconds(3_600))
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
    private let path: String
    private let actors: ActorClient
    private let state = Mutex(State())

    /// `path` is absolute, and is created when it is needed.
    package init(at path: String, reserve: Int, actors: ActorClient) {
        self.path = path
        self.reserve = reserve
        self.actors = actors
    }

    var emptyDraft: SnapshotDraft { SnapshotDraft(Manifest(emptyIn: "trial"), using: self.actors) }

    /// Lends a tree that has the draft's files. If `body` throws, a process may still be writing, so the tree is removed.
    func withTree<Value>(for draft: SnapshotDraft, _ body: (inout WorkTree) async throws -> Value) async throws -> Value
    {
        let wanted = draft.base
        let name = randomID()
        let known = self.state.withLock { state -> WorkTree? in
            let mark = wanted.snapshot.scratch
            let index =
                state.idle.lastIndex {
                    mark != nil && $0.tree.scratch?.mark == mark
                        && $0.tree.manifest.snapshot.store == wanted.snapshot.store
                }
                ?? state.idle.lastIndex { $0.tree.manifest.snapshot == wanted.snapshot }
                ?? state.idle.lastIndex { $0.tree.manifest.snapshot.store == wanted.snapshot.store }
            if index == nil { state.names.insert(name) }
            return index.map { state.idle.remove(at: $0).tree }
        }
        do {
            let directory = try self.directory()
            try await self.makeRoom(for: wanted.size - (known?.manifest.size ?? 0), in: directory)
            var tree = try known ?? WorkTree(named: name, in: directory, at: self.path, store: wanted.snapshot.store)
            try await tree.restore(wanted, reading: draft.reader)
            let value = try await body(&tree)
            self.state.withLock { [tree] in $0.idle.append(Idle(tree: tree)) }
            self.evict()
            return value
        } catch {
            self.state.withLock { _ = $0.names.remove(known?.name ?? name) }
            guard let failure = error as? LocalFileError else { throw error }
            throw AgentError(.toolUnavailable, "the workspace does not work on this node's disk: \(failure)")
        }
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
            await self.removeUnused()
        } while (try? await Task.sleep(for: Self.tidyPeriod * 2)) != nil
    }

    /// Removes the tree that has been idle longest. Returns false if none is idle.
    package func dropOldest() async -> Bool {
        guard let name = self.state.withLock({ $0.idle.first?.tree.name }) else { return false }
        self.evict { $0.tree.name == name }
        await self.removeUnused()
        return true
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
        // The path lasts for the call. If it fails, opening the directory says why.
        _ = unsafe mkdir(self.path, 0o700)
        return try LocalDirectory(at: self.path, owner: geteuid() == 0 ? Self.nobody : nil)
    }

    private func makeRoom(for bytes: Int, in directory: LocalDirectory) async throws {
        guard directory.freeBytes - max(0, bytes) < self.reserve else { return }
        self.evict { _ in true }
        await self.removeUnused()
        guard bytes > 1 << 20, directory.freeBytes - bytes < self.reserve else { return }
        throw AgentError(
            .toolUnavailable, "this node's disk has no room for the workspace, which needs \(bytes >> 20) MiB more",
            hint: "free some space on the disk of its data directory")
    }

    private func evict(where isGone: (Idle) -> Bool = { _ in false }) {
        self.state.withLock { state in
            var kept = [Idle]()
            var bytes = 0
            for idle in state.idle.reversed() {
                let size = idle.tree.manifest.size + idle.tree.manifest.count * 4_096 + (idle.tree.scratch?.bytes ?? 0)
                if isGone(idle) || kept.count == Self.idleMax.count || bytes + size > Self.idleMax.bytes
                    || .now - idle.since > Self.idleMax.time
                {
                    state.names.remove(idle.tree.name)
                } else {
                    kept.insert(idle, at: 0)
                    bytes += size
                }
            }
            state.idle = kept
        }
    }

    /// What cannot be removed now is tried again in the next round.
    private func removeUnused() async {
        _ = try? await BlockingWork.run { _ in
            let directory = try LocalDirectory(at: self.path)
            for (name, _) in try directory.list()
            where !self.state.withLock({ $0.names.contains(String(decoding: name, as: UTF8.self)) }) {
                try? directory.remove(name)
            }
        }
    }
}

extension TreeCache: UnpackedTrees {
    package var unpacked: [(manifest: Manifest, files: LocalDirectory, top: WorkPath?)] {
        self.state.withLock { $0.idle.map { ($0.tree.manifest, $0.tree.top, WorkPath("state")) } }
    }

    package func perform(_ read: @escaping @Sendable () throws -> [UInt8]) async throws -> [UInt8] {
        try await BlockingWork.run { _ in try read() }
    }
}
