internal import MeshAPI
internal import MeshCore
internal import MeshSandbox
internal import MeshServices
internal import MeshWorkspaces

/// A snapshot, unpacked on this node's disk for a sandbox. It finds a program's changes as git's index does.
///
/// It has one user at a time. After an error nothing is known about it, and it must be removed.
struct WorkTree: Sendable {
    /// How the disk differs from the manifest.
    private struct Scan: Sendable {
        var changed: [(path: WorkPath, status: LocalDirectory.Status, target: String?)] = []
        var removed: [WorkPath] = []
        /// Some of the names that a snapshot cannot have, in quotes. The scan removes all of them.
        var skipped: [String] = []
        var fits = true
    }

    let name: String
    /// Has `state`, `skills` if those were unpacked, and what `ScratchSpace` and `SavedOutput` keep there.
    let path: String
    let top: LocalDirectory
    private(set) var manifest: Manifest
    /// The status of each entry that is as the manifest says, by its directory and the bytes of its name.
    private var statuses: [WorkPath?: [[UInt8]: LocalDirectory.Status]] = [:]
    /// A snapshot has separate files for the names of a hard link, so these are written anew before the next program runs.
    private var linked: Set<WorkPath> = []
    private var latestChange = 0
    private var skills: String?
    /// A program has run, and its changes were not collected.
    var isDirty = false
    var scratch: ScratchSpace.Kept?

    init(named name: String, in cache: LocalDirectory, at path: String, store: String) throws {
        try cache.createDirectory(name)
        self.name = name
        self.path = path + "/" + name
        self.manifest = Manifest(emptyIn: store)
        self.top = try cache.directory(WorkPath(name))
        try self.top.createDirectory("state")
    }

    // MARK: Unpacking

    /// Writes only what differs from the files that it has.
    mutating func restore(_ wanted: Manifest, reading reader: PackReader) async throws {
        var paths = Set(wanted.changes(since: self.manifest))
        let replaced = paths.filter { wanted[$0]?.hasContent(of: self.manifest[$0]) == false }
        self.scratch?.replaced.formUnion(replaced)
        var stale = exchange(&self.linked, with: [])
        if self.isDirty, PlantedBug.current != .dirtyTree {
            let scan = try await self.scan(limit: .max)
            stale.formUnion(scan.changed.map(\.path) + scan.removed)
        }
        paths.formUnion(stale)
        let kept = paths.filter { !stale.contains($0) && wanted[$0]?.hasContent(of: self.manifest[$0]) == true }
        let state = try self.state()
        let sorted = paths.sorted()
        try await BlockingWork.run { _ in try Self.prepare(sorted.filter { !kept.contains($0) }, for: wanted, in: state)
        }
        let files = paths.subtracting(kept).compactMap { path in wanted[path]?.pieces?.first.map { (path, $0) } }
        for (path, _) in files.sorted(by: { $0.1.precedes($1.1) }) {
            var file: LocalDirectory.File?
            for piece in wanted[path]?.pieces ?? [] {
                let bytes = try await reader.read(piece)
                file = try await BlockingWork.run { [file] _ in
                    let open = try file ?? state.directory(path.parent).createFile(path.name)
                    try open.write(bytes)
                    return open
                }
            }
        }
        // Writing has changed the times of the directories.
        let touched = paths.union(paths.compactMap(\.parent)).filter { wanted[$0] != nil }
        let statuses = try await BlockingWork.run { _ in
            try Dictionary(grouping: touched, by: \.parent).flatMap { parent, paths in
                let directory = try state.directory(parent)
                return try paths.map { path in
                    try directory.set(path.name, mode: wanted[path]?.mode, modified: wanted[path]?.modified)
                    return (path, directory.status(of: path.name))
                }
            }
        }
        for path in paths where wanted[path] == nil { self.note(nil, of: path) }
        for (path, status) in statuses { self.note(status, of: path) }
        self.manifest = wanted
        self.isDirty = false
        try await self.awaitClock()
    }

    mutating func unpack(_ skills: SkillSet) async throws {
        guard self.skills != skills.version else { return }
        try await BlockingWork.run { [top = self.top] _ in
            try top.remove(Array("skills".utf8))
            try top.createDirectory("skills", mode: 0o755)
            let root = try top.directory(WorkPath("skills"))
            for path in Set(skills.files.keys.flatMap(\.ancestors)).sorted() {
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

    /// Removes what is in the way of the wanted entries, and creates those that have no bytes. Parents come first.
    private static func prepare(_ paths: [WorkPath], for wanted: Manifest, in state: LocalDirectory) throws {
        for path in paths where path.parent.map({ wanted[$0]?.isDirectory == true }) ?? true {
            let directory = try state.directory(path.parent)
            let entry = wanted[path]
            if entry?.isDirectory == true, directory.status(of: path.name)?.kind == .directory { continue }
            try directory.remove(Array(path.name.utf8))
            switch entry?.content {
            case .directory: try directory.createDirectory(path.name)
            case .link(let target): try directory.createLink(path.name, to: target)
            case .file(let pieces) where pieces.isEmpty: _ = try directory.createFile(path.name)
            case .file, nil: break
            }
        }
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
        let scan = try await self.scan(limit: Manifest.countMax)
        let state = try self.state()
        guard scan.fits else { return nil }
        for path in scan.removed {
            draft.replace(path, with: nil)
            self.note(nil, of: path)
        }
        for (path, status, target) in scan.changed {
            var content = target.map(FileEntry.Content.link) ?? .directory
            if status.kind == .file {
                var file: LocalDirectory.File?
                content = try await draft.store(for: path, size: status.size) { count in
                    let (open, bytes) = try await BlockingWork.run { [file] _ in
                        let open = try file ?? state.directory(path.parent).open(path.name)
                        return (open, try open.read(count))
                    }
                    file = open
                    return bytes
                }
            }
            draft.replace(path, with: FileEntry(content, mode: status.mode, modified: status.modified))
            self.note(status, of: path)
            if status.isHardLinked { self.linked.insert(path) }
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
        self.statuses[path.parent, default: [:]][Array(path.name.utf8)] = status
        if self.statuses[path.parent]?.isEmpty == true { self.statuses[path.parent] = nil }
        self.latestChange = max(self.latestChange, status?.changed ?? 0)
    }

    /// No process of a sandbox may be left. It stops once it has seen more than `limit` entries.
    private func scan(limit: Int) async throws -> Scan {
        let state = try self.state()
        let statuses = self.statuses
        return try await BlockingWork.run { _ in
            var scan = Scan()
            var count = 0
            var bytes = 0
            var pending = [WorkPath?.none]
            var visited = Set<WorkPath?>()
            func path(_ name: [UInt8], in parent: WorkPath?) -> WorkPath? {
                String(validating: name, as: UTF8.self).flatMap { WorkPath($0) }?.below(parent)
            }
            while let parent = pending.popLast() {
                let directory = try state.directory(parent)
                let known = statuses[parent] ?? [:]
                var found = try directory.list()
                var matched = 0
                visited.insert(parent)
                for (index, (name, status)) in found.enumerated() {
                    let old = known[name]
                    let isHidden =
                        PlantedBug.current == .sameStatus
                        && (old?.size, old?.modified) == (status.size, status.modified)
                    if old != status && !isHidden || status.kind == .directory {
                        guard let path = path(name, in: parent), let now = try Self.keep(path, status, in: directory)
                        else {
                            let shown = (parent.map { $0.text + "/" } ?? "") + String(decoding: name, as: UTF8.self)
                            if scan.skipped.count < 10 { scan.skipped.append(Self.quoted(shown)) }
                            try directory.remove(name)
                            found[index].name = []
                            continue
                        }
                        if old != now.status { scan.changed.append((path, now.status, now.target)) }
                        if status.kind == .directory { pending.append(path) }
                    }
                    if old != nil { matched += 1 }
                    if status.kind == .file { bytes += min(status.size, Manifest.bytesMax + 1) }
                    count += 1
                }
                if matched < known.count {
                    scan.removed += Set(known.keys).subtracting(found.map(\.name)).compactMap { path($0, in: parent) }
                }
                scan.fits = count <= Manifest.countMax && bytes <= Manifest.bytesMax
                guard count <= limit else { return scan }
            }
            for (parent, known) in statuses where !visited.contains(parent) {
                scan.removed += known.keys.compactMap { path($0, in: parent) }
            }
            return scan
        }
    }

    /// Gives the entry a mode that a snapshot can have. Nil if a snapshot cannot have the entry.
    private static func keep(_ path: WorkPath, _ status: LocalDirectory.Status, in directory: LocalDirectory) throws
        -> (status: LocalDirectory.Status, target: String?)?
    {
        switch status.kind {
        case .special: return nil
        case .link:
            return try directory.target(of: path.name).flatMap { FileEntry.mayLink(to: $0) ? (status, $0) : nil }
        case .file, .directory:
            let mode = FileEntry(status.kind == .file ? .file([]) : .directory, mode: status.mode, modified: 0).mode
            guard mode != status.mode else { return (status, nil) }
            try directory.set(path.name, mode: mode)
            return (directory.status(of: path.name) ?? status, nil)
        }
    }

    private static func quoted(_ name: String) -> String {
        "'" + name.unicodeScalars.suffix(64).map { $0.escaped(asASCII: false) }.joined() + "'"
    }
}
