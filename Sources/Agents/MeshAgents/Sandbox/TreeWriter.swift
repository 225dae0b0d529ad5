internal import MeshServices
internal import MeshWorkspaces

/// Gives some paths of a directory the entries that a snapshot has there.
struct TreeWriter: Sendable {
    /// The next bytes of a file.
    private struct Part: Sendable {
        var path: WorkPath
        var bytes: [UInt8]
        var isFirst: Bool
    }

    /// A change of threads costs more than writing a small file.
    private static let batchMax = (parts: 256, bytes: 4 << 20)

    let wanted: Manifest
    let directory: LocalDirectory

    /// Returns the status of each entry that it has written or changed.
    ///
    /// - Parameters:
    ///   - paths: in order.
    ///   - kept: those of them that have the right content.
    ///   - hidden: those of them that get a whiteout.
    func write(
        _ paths: [WorkPath], keeping kept: Set<WorkPath>, hiding hidden: Set<WorkPath>, reading reader: PackReader
    )
        async throws -> [(path: WorkPath, status: LocalDirectory.Status?)]
    {
        let replaced = paths.filter { !kept.contains($0) }
        try await BlockingWork.run { _ in try self.prepare(replaced, hiding: hidden) }
        try await self.fill(replaced, reading: reader)
        // Writing has changed the times of the directories.
        let touched = Set(paths + paths.compactMap(\.parent))
        return try await BlockingWork.run { _ in
            var cursor = LocalDirectory.Cursor(in: self.directory)
            return try touched.sorted().compactMap { path in
                guard let entry = self.wanted[path] else { return nil }
                let directory = try cursor.directory(path.parent)
                try directory.set(path.name, mode: entry.mode, modified: entry.modified)
                return (path, directory.status(of: path.name))
            }
        }
    }

    /// Removes what is in the way of the wanted entries, and creates those that have no bytes.
    private func prepare(_ paths: [WorkPath], hiding hidden: Set<WorkPath>) throws {
        var cursor = LocalDirectory.Cursor(in: self.directory)
        for path in paths where path.parent.map({ self.wanted[$0]?.isDirectory == true }) ?? true {
            let directory = try cursor.directory(path.parent)
            let entry = self.wanted[path]
            if entry?.isDirectory == true, directory.status(of: path.name)?.kind == .directory { continue }
            try directory.remove(Array(path.name.utf8))
            switch entry?.content {
            case .directory: try directory.createDirectory(path.name)
            case .link(let target): try directory.createLink(path.name, to: target)
            case .file(let pieces) where pieces.isEmpty: _ = try directory.createFile(path.name)
            case nil where hidden.contains(path): try directory.createWhiteout(path.name)
            case .file, nil: break
            }
        }
    }

    private func fill(_ paths: [WorkPath], reading reader: PackReader) async throws {
        let files = paths.compactMap { path in self.wanted[path]?.pieces?.first.map { (path, $0) } }
        var batch = [Part]()
        var bytes = 0
        var open: LocalDirectory.File?
        for (path, _) in files.sorted(by: { $0.1.precedes($1.1) }) {
            for (index, piece) in (self.wanted[path]?.pieces ?? []).enumerated() {
                batch.append(Part(path: path, bytes: try await reader.read(piece), isFirst: index == 0))
                bytes += piece.size
                guard batch.count == Self.batchMax.parts || bytes >= Self.batchMax.bytes else { continue }
                open = try await self.write(batch, continuing: open)
                (batch, bytes) = ([], 0)
            }
        }
        if !batch.isEmpty { _ = try await self.write(batch, continuing: open) }
    }

    /// Returns the file of the last part.
    private func write(_ parts: [Part], continuing open: LocalDirectory.File?) async throws -> LocalDirectory.File? {
        try await BlockingWork.run { _ in
            var cursor = LocalDirectory.Cursor(in: self.directory)
            var file = open
            for part in parts {
                if part.isFirst { file = try cursor.directory(part.path.parent).createFile(part.path.name) }
                try file?.write(part.bytes)
            }
            return file
        }
    }
}
