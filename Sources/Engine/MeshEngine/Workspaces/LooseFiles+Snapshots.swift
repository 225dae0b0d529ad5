internal import MeshJournal
internal import MeshRunActors
package import MeshRuns
internal import MeshStore
internal import MeshWorkspaces

extension LooseFiles {
    /// Writes the session's files. A table has no modes and may hold programs, so every file is executable.
    func addSessions(to draft: SnapshotDraft, using actors: ActorClient) async throws {
        guard let gate = self.gate else { return }
        try await forEach(self.stored.keys.sorted(), atOnce: 16) { path -> (String, [UInt8]) in
            let content = try await actors.call(gate, GateActor.Command.readFile(path), as: StoredBytes?.self).answer
            let bytes = try await actors.read(content ?? StoredBytes())
            return (path, bytes)
        } then: { path, bytes in
            let modified = self.stored[path].map { Int($0.modified) * 1_000_000 }
            try await draft.write(bytes, toTablePath: path, mode: 0o755, modified: modified)
        }
    }

    func addRuns(to draft: SnapshotDraft, using actors: ActorClient) async throws {
        draft.delete(tablePaths: self.stored.keys.filter { self.files[$0] == nil })
        for (path, bytes) in try await self.runsFiles(using: actors) {
            let isInput = if case .input = self.files[path] { true } else { false }
            try await draft.write(bytes, toTablePath: path, mode: isInput ? nil : 0o755)
        }
    }

    private func runsFiles(using actors: ActorClient) async throws -> [(path: String, bytes: [UInt8])] {
        var files = [(path: String, bytes: [UInt8])]()
        var byBlob = [String: [(path: String, range: Range<Int>)]]()
        for (path, file) in self.files.compactMapValues(\.file) {
            if file.bytes == nil, let (blob, range) = file.location {
                byBlob[blob, default: []].append((path, range))
            } else {
                files.append((path, file.bytes ?? []))
            }
        }
        // The files of a step share a blob, which is read once.
        for (blob, parts) in byBlob {
            let start = parts.map(\.range.lowerBound).min() ?? 0
            let end = parts.map(\.range.upperBound).max() ?? 0
            let bytes = try await actors.read(start..<end, ofBlob: blob)
            files += parts.map { ($0, Array(bytes.dropFirst($1.lowerBound - start).prefix($1.count))) }
        }
        return files.sorted { $0.path < $1.path }
    }
}

extension SnapshotDraft {
    /// Applies what a worker has written below `/state`.
    package func apply(_ writes: [String: FileWrite]) async throws {
        self.delete(tablePaths: writes.keys.filter { writes[$0]?.data == nil })
        for (path, data) in writes.compactMapValues(\.data).sorted(by: { $0.key < $1.key }) {
            try await self.write(Array(data), toTablePath: path, mode: nil)
        }
    }

    fileprivate func write(_ bytes: [UInt8], toTablePath text: String, mode: Int?, modified: Int? = nil) async throws {
        guard let path = WorkPath(inTable: text) else { return }
        if !text.hasSuffix("/") {
            try await self.write(bytes, to: path, mode: mode ?? self.mode(for: bytes, at: path), modified: modified)
        } else if self[path]?.isDirectory != true {
            self.set(path, to: FileEntry(.directory, mode: 0o755))
        }
    }
}
