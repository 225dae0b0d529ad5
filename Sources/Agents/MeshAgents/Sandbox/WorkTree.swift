internal import MeshAPI
internal import MeshSandbox
internal import MeshServices
internal import MeshWorkspaces

/// A snapshot, unpacked on this node's disk for a sandbox. It finds a program's changes as git's index does.
///
/// Over a `layer`, its `state` is an overlay's upper directory, and has only what the layer lacks or has otherwise.
/// It has one user at a time. After an error nothing is known about it, and it must be removed.
struct WorkTree: Sendable {
    /// What an entry is taken to need on the disk besides its bytes.
    static let entryBytes = 4_096

    let name: String
    /// Has `state`, `skills` if those were unpacked, and what `ScratchSpace`, `SavedOutput` and the supervisor keep there.
    let path: String
    let top: LocalDirectory
    let layer: SharedLayer?
    private(set) var manifest: Manifest
    /// What `state` takes on the disk.
    private(set) var bytes = 0
    /// Of each entry in `state` that is as the manifest says.
    private var statuses: TreeScan.Statuses = [:]
    /// These are written before the next program runs. They include the names of a hard link, since a snapshot has
    /// separate files for those.
    private var unwritten: Set<WorkPath> = []
    /// The layer's directories whose entries do not show, because a program has removed or replaced them.
    private var covered: Set<WorkPath> = []
    private var latestChange = 0
    private var skills: String?
    /// A program has run, and its changes were not collected.
    var isDirty = false
    var scratch: ScratchSpace.Kept?

    init(named name: String, in cache: LocalDirectory, at path: String, store: String, over layer: SharedLayer?) throws
    {
        try cache.createDirectory(name)
        self.name = name
        self.path = path + "/" + name
        self.layer = layer
        self.manifest = layer?.content.base ?? Manifest(emptyIn: store)
        self.unwritten = layer?.content.plain ?? []
        self.top = try cache.directory(WorkPath(name))
        try self.top.createDirectory("state")
    }

    // MARK: Unpacking

    /// Writes only what differs from the files that it has. Afterwards `state` has the directories above `scratch`.
    mutating func restore(_ wanted: Manifest, reading reader: PackReader, scratch: [WorkPath] = []) async throws {
        var paths = Set(wanted.changes(since: self.manifest))
        self.scratch?.noteReplaced(among: paths, of: self.manifest, in: wanted)
        var stale = exchange(&self.unwritten, with: [])
        // These directories had already replaced the layer's, so `state` has their entries.
        var own = Set<WorkPath>()
        var mustScan = self.isDirty
        if planted(.dirtyTree) { mustScan = false }
        if mustScan {
            let covered = self.covered
            let scan = try await self.scan(countMax: .max)
            stale.formUnion(scan.changed.map(\.path) + scan.removed)
            for (path, status, _) in scan.changed where status.kind == .directory && covered.contains(path) {
                if self.manifest[path]?.isDirectory == true { own.insert(path) }
            }
        }
        paths.formUnion(stale)
        // A directory of the layer must show again. Beginning anew costs less than a copy of it.
        if let layer = self.layer?.content,
            paths.contains(where: { self.covered.contains($0) && !own.contains($0) && wanted[$0]?.isDirectory == true })
        {
            try await self.empty(leaving: layer)
            stale = exchange(&self.unwritten, with: [])
            paths = stale.union(wanted.changes(since: self.manifest))
        }
        if self.layer != nil { self.addMissingParents(of: paths + scratch, to: &paths, in: wanted) }
        if !paths.isEmpty {
            let kept = paths.filter {
                !stale.contains($0) && self.has($0) && wanted[$0]?.hasContent(of: self.manifest[$0]) == true
            }
            let sorted = paths.sorted()
            let hidden = self.cover(sorted, for: wanted)
            let statuses = try await TreeWriter(wanted: wanted, directory: self.state())
                .write(sorted, keeping: kept, hiding: hidden, reading: reader)
            for path in paths where wanted[path] == nil { self.note(nil, of: path) }
            for (path, status) in statuses { self.note(status, of: path) }
        }
        self.manifest = wanted
        self.isDirty = false
        try await self.awaitClock()
    }

    /// Whether `state` itself has the entry.
    func has(_ path: WorkPath) -> Bool { self.statuses[path.parent]?[Array(path.name.utf8)] != nil }

    private mutating func empty(leaving layer: BaseLayer) async throws {
        try await BlockingWork.run { [top = self.top] _ in
            try top.remove(Array("state".utf8))
            try top.createDirectory("state")
        }
        (self.manifest, self.unwritten) = (layer.base, layer.plain)
        (self.statuses, self.covered, self.bytes, self.isDirty) = ([:], [], 0, false)
    }

    private func addMissingParents(of entries: [WorkPath], to paths: inout Set<WorkPath>, in wanted: Manifest) {
        for var path in entries {
            while let parent = path.parent, wanted[parent]?.isDirectory == true, !self.has(parent),
                paths.insert(parent).inserted
            {
                path = parent
            }
        }
    }

    /// Notes which directories of the layer will not show once these paths are written. Returns those that need a whiteout.
    private mutating func cover(_ sorted: [WorkPath], for wanted: Manifest) -> Set<WorkPath> {
        guard let layer = self.layer?.content else { return [] }
        var hidden = Set<WorkPath>()
        for path in sorted {
            guard let lower = layer[path] else { continue }
            let shows = path.parent.map { !self.covered.contains($0) } ?? true
            if shows, wanted[path] == nil { hidden.insert(path) }
            if lower.isDirectory, !shows || wanted[path]?.isDirectory != true { self.covered.insert(path) }
        }
        return hidden
    }

    mutating func unpack(_ skills: SkillSet) async throws {
        guard self.skills != skills.version else { return }
        try await BlockingWork.run { [top = self.top] _ in
            try top.remove(Array("skills".utf8))
            try top.createDirectory("skills", mode: 0o755)
            let root = try top.directory(WorkPath("skills"))
            for path in WorkPath.directories(above: skills.files.keys).sorted() {
                try root.directory(path.parent).createDirectory(path.name, mode: 0o755)
            }
            for (path, file) in skills.files {
                let directory = try root.directory(path.parent)
                try directory.createFile(path.name).write(file.bytes)
                try directory.set(path.name, mode: file.mode)
            }
        }
        self.skills = skills.version
    }

    /// A file that changes within the same tick of the disk's clock as its last change would keep its status.
    private func awaitClock() async throws {
        for pause in [0, 2, 4, 10, 100, 1_000, 1_000] {
            if pause > 0 { try await Task.sleep(for: .milliseconds(pause)) }
            try self.top.set("state", mode: 0o755)
            if self.top.status(of: "state")?.changed ?? 0 > self.latestChange { return }
        }
    }

    // MARK: Collecting

    /// Saves the changes in a draft of its manifest. Returns the names that were left out, or nil if the files exceed a
    /// limit.
    mutating func collect(into draft: SnapshotDraft) async throws -> [String]? {
        let scan = try await self.scan(countMax: WorkspaceLimits.count)
        guard !scan.isCut, self.fits(scan) else { return nil }
        var cursor = LocalDirectory.Cursor(in: try self.state())
        for path in scan.removed {
            draft.replace(path, with: nil)
            self.note(nil, of: path)
        }
        for (path, status, target) in scan.changed {
            var content = target.map(FileEntry.Content.link) ?? .directory
            if status.kind == .file {
                var file: LocalDirectory.File?
                content = try await draft.store(for: path, size: status.size) { count in
                    let (open, bytes, moved) = try await BlockingWork.run { [file, cursor] _ in
                        var cursor = cursor
                        let open = try file ?? cursor.directory(path.parent).open(path.name)
                        return (open, try open.read(count), cursor)
                    }
                    (file, cursor) = (open, moved)
                    return bytes
                }
            }
            draft.replace(path, with: FileEntry(content, mode: status.mode, modified: status.modified))
            self.note(status, of: path)
            if status.isHardLinked { self.unwritten.insert(path) }
        }
        self.manifest = try await draft.save()
        self.isDirty = false
        return scan.skipped
    }

    private func state() throws -> LocalDirectory {
        try self.top.set("state", mode: 0o755)
        return try self.top.directory(WorkPath("state"))
    }

    private mutating func note(_ status: LocalDirectory.Status?, of path: WorkPath) {
        func bytes(_ status: LocalDirectory.Status?) -> Int { status.map { $0.size + Self.entryBytes } ?? 0 }
        let old = exchange(&self.statuses[path.parent, default: [:]][Array(path.name.utf8)], with: status)
        self.bytes += bytes(status) - bytes(old)
        if self.statuses[path.parent]?.isEmpty == true { self.statuses[path.parent] = nil }
        self.latestChange = max(self.latestChange, status?.changed ?? 0)
    }

    private func fits(_ scan: TreeScan) -> Bool {
        var count = self.manifest.count - scan.removed.count { self.manifest[$0] != nil }
        var bytes = scan.removed.reduce(self.manifest.size) { $0 - (self.manifest[$1]?.size ?? 0) }
        for (path, status, _) in scan.changed {
            let old = self.manifest[path]
            if old == nil { count += 1 }
            bytes += (status.kind == .file ? min(status.size, WorkspaceLimits.bytes + 1) : 0) - (old?.size ?? 0)
        }
        return WorkspaceLimits.admit(count: count, bytes: bytes)
    }

    private mutating func scan(countMax: Int) async throws -> TreeScan {
        let state = try self.state()
        let scan = try await BlockingWork.run { [tree = self] _ in
            try TreeScan(of: state, with: tree.manifest, tree.statuses, over: tree.layer?.content, countMax: countMax)
        }
        self.covered.formUnion(scan.covered)
        return scan
    }
}
