internal import MeshWorkspaces

/// Writes the members of an archive below a directory, and nowhere else, whatever links either of them has.
struct Extraction {
    private static let pieceBytes = 1 << 20

    private let top: LocalDirectory
    private let replacesAll: Bool
    private var lastCopy: LastCopy
    private(set) var count = 0
    /// The files that were kept, because they differ from the archive's and may hold their user's work.
    private(set) var kept: [WorkPath] = []
    /// Each `.git` that was there already. It stays as it is, since it has its user's commits, and git would execute the
    /// hooks and the settings that a model has written.
    private(set) var repositories: [WorkPath] = []

    init(into top: LocalDirectory, replacesAll: Bool, lastCopy: LastCopy) {
        self.top = top
        self.replacesAll = replacesAll
        self.lastCopy = lastCopy
    }

    mutating func add(_ archive: TarReader) async throws {
        defer { self.lastCopy.save() }
        var directories: [(path: WorkPath, header: TarHeader)] = []
        while let member = try await archive.next() {
            guard let path = WorkPath(member.path) else {
                throw CommandFailure("the node has sent the invalid path \(member.path.debugDescription)")
            }
            let parent = self.repositories.contains(where: path.isWithin) ? nil : try self.top.directory(path.parent)
            let old = parent?.status(of: path.name)
            guard let parent, path.name != ".git" || old == nil else {
                if parent != nil { self.repositories.append(path) }
                try await Self.copy(member, from: archive, to: nil)
                continue
            }
            if let old, old.kind != .link, (old.kind == .directory) != (member.kind == .directory) {
                throw CommandFailure("only one of the two has a directory at \(path)", hint: "move yours away")
            }
            guard member.kind == .directory else {
                try await self.write(member, from: archive, at: path, in: parent, over: old)
                continue
            }
            if old?.kind != .directory {
                try parent.remove(Array(path.name.utf8))
                try parent.createDirectory(path.name)
            }
            directories.append((path, member))
        }
        for (path, header) in directories.reversed() {
            try self.top.directory(path.parent).set(path.name, mode: header.mode & 0o777, modified: header.modified)
        }
    }

    /// A file is replaced only by a whole one, and never written through a hard link.
    private mutating func write(
        _ member: TarHeader, from archive: TarReader, at path: WorkPath, in parent: LocalDirectory,
        over old: LocalDirectory.Status?
    ) async throws {
        let partial = ".meshnode-\(UInt64.random(in: 0 ... .max))"
        defer { try? parent.remove(Array(partial.utf8)) }
        if case .link(let target) = member.kind {
            try parent.createLink(partial, to: target)
        } else {
            try await Self.copy(member, from: archive, to: parent.createFile(partial))
        }
        if let old, old.kind == .file, !self.replacesAll,
            // An older file cannot have been made from this one, even if this one was put into the workspace.
            !self.lastCopy.isUnchanged(path, old) || old.modified > member.modified,
            try member.kind != .file(size: old.size) || !Self.isEqual(partial, path.name, size: old.size, in: parent)
        {
            return self.kept.append(path)
        }
        try parent.set(partial, mode: member.mode & 0o777, modified: member.modified)
        let new = parent.status(of: partial)
        try parent.rename(partial, to: path.name)
        if let new { self.lastCopy.note(path, size: new.size, modified: new.modified) }
        self.count += 1
    }

    private static func copy(_ member: TarHeader, from archive: TarReader, to file: LocalDirectory.File?) async throws {
        guard case .file(let size) = member.kind else { return }
        for start in stride(from: 0, to: size, by: Self.pieceBytes) {
            let bytes = try await archive.read(min(Self.pieceBytes, size - start))
            try file?.write(bytes)
        }
    }

    private static func isEqual(_ first: String, _ second: String, size: Int, in parent: LocalDirectory) throws -> Bool
    {
        let left = try parent.open(first)
        let right = try parent.open(second)
        return try stride(from: 0, to: size, by: Self.pieceBytes).allSatisfy { start in
            let count = min(Self.pieceBytes, size - start)
            return try left.read(count) == right.read(count)
        }
    }
}
