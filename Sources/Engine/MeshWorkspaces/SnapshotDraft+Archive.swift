internal import MeshCore

extension SnapshotDraft {
    /// Adds the members of an archive below a directory. Returns them in their order.
    ///
    /// With `keepsTimes`, an entry stays as it was last saved if the member differs only in its time.
    package func add(_ archive: TarReader, below top: WorkPath?, keepsTimes: Bool = false) async throws -> [(
        path: WorkPath, entry: FileEntry
    )] {
        func place(_ text: String) throws -> WorkPath? {
            try WorkPath.parse(text).flatMap { path in try WorkPath.parse((top?.text ?? ".") + "/" + path.text) }
        }
        var added = [(path: WorkPath, entry: FileEntry)]()
        var bytes = 0
        var members = 0
        while let member = try await archive.next() {
            members += 1
            guard members <= 2 * WorkspaceLimits.count else { throw WorkspaceLimits.refusal }
            guard let path = try place(member.path) else {
                guard member.kind == .directory else { throw Self.invalid(member, "has no name") }
                continue
            }
            let other =
                member.kind == .directory && self[path]?.isDirectory == false ? path : self.obstacle(above: path)
            if other != nil || member.kind != .directory && self[path]?.isDirectory == true {
                throw MeshError(
                    .conflict,
                    other.map { "the workspace has a file at \($0), so no directory can be put there" }
                        ?? "the workspace has a directory at \(path), so no file can be put there",
                    hint: "put it at another path, or replace what is there")
            }
            let content: FileEntry.Content
            switch member.kind {
            case .directory: content = .directory
            case .link(let target):
                guard FileEntry.mayLink(to: target) else {
                    throw Self.invalid(member, "has a target that cannot be kept")
                }
                content = .link(to: target)
            case .hardLink(let target):
                guard let first = try place(target).flatMap({ self[$0] }), !first.isDirectory else {
                    throw Self.invalid(member, "is a hard link to a file that the archive lacks")
                }
                content = first.content
            case .file(let size):
                try self.checkLimits(adding: size - (self[path]?.size ?? 0))
                guard size <= WorkspaceLimits.bytes - bytes else { throw WorkspaceLimits.refusal }
                content = try await self.store(for: path, size: size) { try await archive.read($0) }
            }
            var entry = FileEntry(content, mode: member.mode, modified: member.modified)
            if keepsTimes, let old = self.base[path], FileEntry.isSame(old, entry) { entry = old }
            self.set(path, to: entry)
            try self.checkLimits()
            added.append((path, entry))
            bytes += entry.size
        }
        return added
    }

    private static func invalid(_ member: TarHeader, _ reason: String) -> MeshError {
        MeshError(.invalidArgument, "\(String(member.path.prefix(80)).debugDescription) in the archive \(reason)")
    }
}

extension FileEntry {
    package static func mayLink(to target: String) -> Bool {
        1...WorkPath.bytesMax ~= target.utf8.count && target.isPlain
    }
}
