internal import MeshWorkspaces

/// Writes the members of an archive below a directory, and nowhere else, whatever links either of them has.
struct Extraction {
    private static let pieceBytes = 1 << 20

    private let top: LocalDirectory
    private let replacesAll: Bool
    private var comparison: Comparison
    private(set) var count = 0
    /// The files that only their user has changed or removed.
    private(set) var kept: [WorkPath] = []
    /// The files that were kept although the archive has another version, because they may hold their user's work.
    private(set) var conflicts: [WorkPath] = []
    /// Each `.git` that was there already. It stays as it is, since it has its user's commits, and git would execute the
    /// hooks and the settings that a model has written.
    private(set) var repositories: [WorkPath] = []
    /// The archive's directories in whose place their user has something else.
    private var blocked: [WorkPath] = []
    /// The directories that get the archive's mode and time at the end.
    private var directories: [(path: WorkPath, header: TarHeader)] = []
    /// The directories that their user has removed. They exist for the time being, in case a new file belongs in them.
    private var removed: Set<WorkPath> = []

    init(into top: LocalDirectory, replacesAll: Bool, comparison: Comparison) {
        self.top = top
        self.replacesAll = replacesAll
        self.comparison = comparison
        self.comparison.forgetIfEmptied(top)
    }

    mutating func add(_ archive: TarReader) async throws {
        defer { self.comparison.lastCopy.save() }
        while let member = try await archive.next() {
            guard let path = WorkPath(member.path) else {
                throw CommandFailure("the node has sent the invalid path \(member.path.debugDescription)")
            }
            let isSkipped = (self.repositories + self.blocked).contains(where: path.isWithin)
            let parent = isSkipped ? nil : try self.top.directory(path.parent)
            guard let parent, path.name != ".git" || parent.status(of: path.name) == nil else {
                if parent != nil { self.repositories.append(path) }
                if self.blocked.contains(where: path.isWithin), !self.comparison.isUnchangedInWorkspace(path) {
                    self.conflicts.append(path)
                }
                try await Self.copy(member, from: archive, to: nil)
                continue
            }
            if member.kind == .directory {
                try self.createDirectory(member, at: path, in: parent)
            } else {
                try await self.write(member, from: archive, at: path, in: parent)
            }
        }
        for (path, header) in self.directories.reversed() {
            let parent = try self.top.directory(path.parent)
            if self.removed.contains(path), try self.top.directory(path).list().isEmpty {
                try parent.remove(Array(path.name.utf8))
            } else {
                try parent.set(path.name, mode: header.mode & 0o777, modified: header.modified)
            }
        }
    }

    private mutating func createDirectory(_ member: TarHeader, at path: WorkPath, in parent: LocalDirectory) throws {
        let version = FileVersion(FileEntry(.directory, mode: member.mode))
        let old = parent.status(of: path.name)
        let verdict = try self.verdict(on: version, member, at: path, in: parent)
        if let old, old.kind != .directory, verdict != .copy {
            self.blocked.append(path)
            return verdict == .keep ? self.kept.append(path) : self.conflicts.append(path)
        }
        if old?.kind != .directory {
            try parent.remove(Array(path.name.utf8))
            try parent.createDirectory(path.name)
        }
        if old == nil, verdict != .copy { self.removed.insert(path) }
        if old == nil || verdict == .copy { self.directories.append((path, member)) }
        if verdict == .copy { self.comparison.noteGet(of: version, as: version, at: path) }
    }

    /// A file is replaced only by a whole one, and never written through a hard link.
    private mutating func write(
        _ member: TarHeader, from archive: TarReader, at path: WorkPath, in parent: LocalDirectory
    ) async throws {
        let partial = ".meshnode-\(UInt64.random(in: 0 ... .max))"
        defer { try? parent.remove(Array(partial.utf8)) }
        if case .link(let target) = member.kind {
            try parent.createLink(partial, to: target)
        } else {
            try await Self.copy(member, from: archive, to: parent.createFile(partial))
        }
        try parent.set(partial, mode: member.mode & 0o777, modified: member.modified)
        guard let new = parent.status(of: partial) else {
            throw CommandFailure("\(path) was removed while it was written")
        }
        let local = try FileVersion(of: partial, new, in: parent)
        let remote = local.with(mode: member.mode & 0o777)
        switch try self.verdict(on: remote, member, at: path, in: parent) {
        case .keep: self.kept.append(path)
        case .conflict: self.conflicts.append(path)
        case .copy:
            try parent.rename(partial, to: path.name)
            self.comparison.noteGet(of: remote, as: local, at: path)
            self.count += 1
        }
    }

    private func verdict(on version: FileVersion, _ member: TarHeader, at path: WorkPath, in parent: LocalDirectory)
        throws -> Comparison.Verdict
    {
        let old = parent.status(of: path.name)
        var verdict = Comparison.Verdict.copy
        if !self.replacesAll {
            let local = try old.map { try FileVersion(of: path.name, $0, in: parent) }
            let isOlder = member.modified < old?.modified ?? .min
            verdict = self.comparison.verdict(getting: version, over: local, at: path, isOlder: isOlder)
        }
        if let old, old.kind != .link, (old.kind == .directory) != version.isDirectory, verdict != .keep {
            throw CommandFailure("only one of the two has a directory at \(path)", hint: "move yours away")
        }
        return verdict
    }

    private static func copy(_ member: TarHeader, from archive: TarReader, to file: LocalDirectory.File?) async throws {
        guard case .file(let size) = member.kind else { return }
        for start in stride(from: 0, to: size, by: Self.pieceBytes) {
            let bytes = try await archive.read(min(Self.pieceBytes, size - start))
            try file?.write(bytes)
        }
    }
}
