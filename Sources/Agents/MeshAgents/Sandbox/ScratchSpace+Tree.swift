internal import MeshAPI
internal import MeshEngine
internal import MeshSandbox
internal import MeshServices
internal import MeshWorkspaces

/// The space lies in the directory `scratch` of a `WorkTree`. The paths move into `state` for a call, and out again before its
/// changes are collected. Unlike a mount point, such a path can be removed and renamed, as build tools do.
extension ScratchSpace {
    /// What a call has left in a tree.
    struct Kept: Sendable {
        var mark: ScratchMark
        var owner: ScratchOwner
        var bytes: Int
        /// The paths that have got other content since that call.
        var replaced: Set<WorkPath> = []
        /// When that call ended, in nanoseconds since 1970.
        let ended = Int(wallClock()) * 1_000_000

        mutating func noteReplaced(among paths: some Sequence<WorkPath>, of old: Manifest, in new: Manifest) {
            self.replaced.formUnion(paths.filter { new[$0]?.hasContent(of: old[$0]) == false })
        }
    }

    private static let name = "scratch"

    /// Prepares the tree for a call. Returns what the model must be told.
    func enter(_ tree: inout WorkTree) async throws -> [String] {
        let wanted = tree.manifest.snapshot.scratch
        let isReused = wanted != nil && tree.scratch?.mark == wanted
        if isReused { try await Self.touchReplacedFiles(in: tree) } else { try await self.drop(from: &tree) }
        tree.scratch = nil
        try await BlockingWork.run { [top = tree.top] _ in
            if !isReused { try top.createDirectory(Self.name) }
            let store = try top.directory(WorkPath(Self.name))
            if !isReused { try store.createDirectory("tmp") }
            try store.set("tmp", mode: 0o755)
            for path in self.paths {
                let slot = Self.slot(of: path)
                guard let parent = try Self.parent(of: path, in: top) else {
                    try store.remove(Array(slot.utf8))
                    continue
                }
                try Self.move(path.name, from: parent, to: store, as: slot + "-own")
                try Self.move(slot, from: store, to: parent, as: path.name)
            }
        }
        let hidden = self.paths.filter { tree.manifest[$0] != nil }.map {
            "\($0) is scratch space, so programs neither see nor change what the workspace itself has there"
        }
        let lost = "the scratch space (\(self.text)) started empty: what earlier calls left there is gone"
        return (wanted == nil || isReused ? [] : [lost]) + hidden
    }

    /// Takes the paths out of `state`, and puts back what the workspace has there. No process of the call may be left.
    func leave(_ tree: WorkTree) async throws {
        try await BlockingWork.run { [top = tree.top] _ in
            let store = try top.directory(WorkPath(Self.name))
            for path in self.paths {
                let slot = Self.slot(of: path)
                guard let parent = try Self.parent(of: path, in: top) else {
                    try store.remove(Array((slot + "-own").utf8))
                    continue
                }
                try Self.move(path.name, from: parent, to: store, as: slot)
                try Self.move(slot + "-own", from: store, to: parent, as: path.name)
            }
        }
    }

    /// Moves the space to another tree of its workspace, whose tool differs in `overlay`.
    static func move(from old: inout WorkTree, to new: inout WorkTree) async throws {
        new.scratch = old.scratch.take()
        let (before, after) = (old.manifest, new.manifest)
        new.scratch?.noteReplaced(among: after.changes(since: before), of: before, in: after)
        try await BlockingWork.run { [from = old.top, to = new.top] _ in
            try to.remove(Array(Self.name.utf8))
            try from.rename(Self.name, to: Self.name, in: to)
        }
    }

    func drop(from tree: inout WorkTree) async throws {
        tree.scratch = nil
        try await BlockingWork.run { [top = tree.top] _ in try top.remove(Array(Self.name.utf8)) }
    }

    /// A file that was put keeps its own time. If that is before the last build, `make` would take the build as current.
    private static func touchReplacedFiles(in tree: WorkTree) async throws {
        guard let kept = tree.scratch else { return }
        let paths = kept.replaced.filter { path in
            guard let entry = tree.manifest[path], tree.has(path), !path.isOfGit, !path.isSavedOutput else {
                return false
            }
            return entry.pieces != nil && entry.modified <= kept.ended
        }
        let now = Int(wallClock()) * 1_000_000
        try await BlockingWork.run { [top = tree.top] _ in
            let state = try top.directory(WorkPath("state"))
            for path in paths { try state.directory(path.parent).set(path.name, mode: nil, modified: now) }
        }
    }

    private static func slot(of path: WorkPath) -> String { contentDigest(of: Array(path.text.utf8)) }

    /// Nil unless all that is above the path are directories. A program may have taken away their permissions.
    private static func parent(of path: WorkPath, in top: LocalDirectory) throws -> LocalDirectory? {
        var directory = top
        for name in ["state"] + path.ancestors.map(\.name) {
            guard try Self.unlock(name, in: directory) == .directory else { return nil }
            directory = try directory.directory(WorkPath(name))
        }
        return directory
    }

    private static func move(_ name: String, from: LocalDirectory, to: LocalDirectory, as other: String) throws {
        guard try Self.unlock(name, in: from) != nil else { return }
        try from.rename(name, to: other, in: to)
    }

    /// Lets the owner enter and move a directory. Nil if there is no such entry.
    private static func unlock(_ name: String, in parent: LocalDirectory) throws -> LocalDirectory.Status.Kind? {
        guard let status = parent.status(of: name) else { return nil }
        if status.kind == .directory, status.mode & 0o700 != 0o700 { try parent.set(name, mode: status.mode | 0o700) }
        return status.kind
    }
}
