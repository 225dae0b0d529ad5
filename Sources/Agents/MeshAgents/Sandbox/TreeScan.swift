internal import MeshAPI
internal import MeshWorkspaces

/// Finds out how a `WorkTree` differs from its manifest. It blocks, follows no link, and reads nothing of a layer.
struct TreeScan: Sendable {
    /// The status of each entry, by its directory and the bytes of its name.
    typealias Statuses = [WorkPath?: [[UInt8]: LocalDirectory.Status]]

    private(set) var changed: [(path: WorkPath, status: LocalDirectory.Status, target: String?)] = []
    private(set) var removed: Set<WorkPath> = []
    /// Some of the names that a snapshot cannot have, in quotes. The scan removes all of them.
    private(set) var skipped: [String] = []
    /// Directories of the layer whose entries no longer show.
    private(set) var covered: Set<WorkPath> = []
    /// It has stopped, because it has seen too many entries.
    private(set) var isCut = false

    private let statuses: Statuses
    private let layer: BaseLayer?
    /// The directories that are still to be listed, and whether the layer's entries show in them.
    private var pending: [(path: WorkPath?, showsLayer: Bool)]
    /// The names in those that were listed. They are left out where no layer has the directory.
    private var listed: [WorkPath?: Set<[UInt8]>] = [:]
    /// The paths that hide what the layer has at and below them.
    private var hiding: [WorkPath] = []
    private var count = 0

    /// No process of a sandbox may be left.
    init(of state: LocalDirectory, with manifest: Manifest, _ statuses: Statuses, over layer: BaseLayer?, countMax: Int)
        throws
    {
        self.statuses = statuses
        self.layer = layer
        self.pending = [(nil, layer != nil)]
        var cursor = LocalDirectory.Cursor(in: state)
        while let (path, showsLayer) = self.pending.popLast() {
            try self.list(cursor.directory(path), at: path, showsLayer: showsLayer)
            self.isCut = self.count > countMax
            if self.isCut { return }
        }
        for (parent, known) in statuses where self.listed[parent] == nil {
            self.removed.formUnion(known.keys.compactMap { Self.path($0, in: parent) })
        }
        while let path = self.hiding.popLast() {
            guard manifest[path] != nil else { continue }
            if self.listed[path.parent]?.contains(Array(path.name.utf8)) != true { self.removed.insert(path) }
            self.hiding += layer?.paths(in: path) ?? []
        }
    }

    private mutating func list(_ directory: LocalDirectory, at parent: WorkPath?, showsLayer: Bool) throws {
        let known = self.statuses[parent] ?? [:]
        var names = [[UInt8]]()
        var matched = 0
        for (name, status) in try directory.list() {
            let old = known[name]
            var hasChanged = old != status
            if planted(.sameStatus) { hasChanged = (old?.size, old?.modified) != (status.size, status.modified) }
            if hasChanged || status.kind == .directory,
                try !self.examine(name, status, was: old, in: directory, at: parent, showsLayer: showsLayer)
            {
                continue
            }
            if old != nil { matched += 1 }
            names.append(name)
        }
        if matched < known.count {
            self.removed.formUnion(Set(known.keys).subtracting(names).compactMap { Self.path($0, in: parent) })
        }
        let isInLayer = parent.map { self.layer?[$0] != nil } ?? (self.layer != nil)
        self.listed[parent] = isInLayer ? Set(names) : []
        self.count += names.count
    }

    /// False if the workspace has no entry of this name.
    private mutating func examine(
        _ name: [UInt8], _ status: LocalDirectory.Status, was old: LocalDirectory.Status?, in directory: LocalDirectory,
        at parent: WorkPath?, showsLayer: Bool
    ) throws -> Bool {
        let path = Self.path(name, in: parent)
        let lower = path.flatMap { self.layer?[$0] }
        guard let path, let now = try Self.keep(path, status, in: directory) else {
            if !status.isWhiteout {
                let shown = (parent.map { $0.text + "/" } ?? "") + String(decoding: name, as: UTF8.self)
                if self.skipped.count < 10 { self.skipped.append(Self.quoted(shown)) }
            }
            let hides = showsLayer && lower != nil
            if !hides || !status.isWhiteout { try directory.remove(name) }
            guard hides, let path else { return false }
            if !status.isWhiteout { try directory.createWhiteout(path.name) }
            if lower?.isDirectory == true { self.covered.insert(path) }
            self.hiding.append(path)
            return false
        }
        if old != now.status { self.changed.append((path, now.status, now.target)) }
        let isOverDirectory = showsLayer && lower?.isDirectory == true && status.kind == .directory
        var isMerged = false
        if isOverDirectory { isMerged = try !directory.directory(WorkPath(path.name)).isOpaque() }
        if planted(.clearDirectory) { isMerged = isOverDirectory }
        if lower?.isDirectory == true, !isMerged {
            self.covered.insert(path)
            if showsLayer, old != now.status { self.hiding.append(path) }
        }
        if status.kind == .directory { self.pending.append((path, isMerged)) }
        return true
    }

    private static func path(_ name: [UInt8], in parent: WorkPath?) -> WorkPath? {
        String(validating: name, as: UTF8.self).flatMap { WorkPath($0) }?.below(parent)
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
