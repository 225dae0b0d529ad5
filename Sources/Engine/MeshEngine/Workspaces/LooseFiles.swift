internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
package import MeshRuns
internal import MeshStore
package import MeshWorkspaces

/// Files that are in no snapshot yet: those of a session's `FileTable`, of a run's input, and of recorded steps that
/// have whole files instead of a snapshot.
struct LooseFiles: Sendable {
    enum Source: Sendable {
        case session(size: Int)
        case input(ChatFile)
        case step(ChatFile)

        var file: ChatFile? {
            switch self {
            case .session: nil
            case .input(let file), .step(let file): file
            }
        }
    }

    private let gate: ActorPath?
    /// The session's files cannot change while a run holds it.
    let stored: [String: FileTable.File]
    /// That of an empty directory ends with `/`.
    var files: [String: Source]

    /// A table with a snapshot has only the files whose paths a snapshot cannot have.
    init(_ table: FileTable, at gate: ActorPath?) {
        self.gate = gate
        self.stored = table.files.filter { WorkPath(inTable: $0.key) != nil }
        self.files = self.stored.mapValues { .session(size: $0.size) }
    }

    var isChanged: Bool { self.files.count != self.stored.count || self.files.values.contains { $0.file != nil } }

    mutating func add(_ input: ChatFile) {
        self.files = self.files.filter { !$0.key.hasPrefix(input.name + "/") }
        self.files[input.name] = .input(input)
    }

    /// Applies a recorded step without a snapshot. Its attachments are new content, and its `files` are deletions and
    /// empty entries.
    mutating func apply(_ end: StepEnd) {
        guard let writes = end.files else { return }
        for (path, write) in writes {
            self.files[path] = write.data.map { .step(ChatFile(name: path, mediaType: "", bytes: Array($0))) }
        }
        for file in end.findings?.attachments?.files ?? [] { self.files[file.name] = .step(file) }
    }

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

extension WorkPath {
    /// In a `FileTable` and for a worker, the path of an empty directory ends with `/`.
    package init?(inTable text: String) { self.init(text.hasSuffix("/") ? String(text.dropLast()) : text) }

    /// Throws unless a workspace can have all of them.
    static func check(tablePaths: some Sequence<String>) throws(AgentError) {
        guard let path = tablePaths.first(where: { WorkPath(inTable: $0) == nil }) else { return }
        throw AgentError(.invalidArgument, "a workspace cannot have the path \(path.debugDescription.prefix(80))")
    }
}

extension Manifest {
    /// Its files and empty directories, by the paths that a `FileTable` would give them.
    package var tableEntries: [(path: String, entry: FileEntry)] {
        let entries = self.entries().filter { $0.entry.target == nil }
        let parents = Set(entries.compactMap(\.path.parent))
        return entries.filter { !parents.contains($0.path) }.map { ($0.text + ($1.isDirectory ? "/" : ""), $1) }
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

    /// The mode for new content at a path: that of the file there, or else executable only for a program.
    package func mode(for bytes: [UInt8], at path: WorkPath) -> Int {
        if let old = self[path], old.pieces != nil { return old.mode }
        return bytes.starts(with: "#!".utf8) || bytes.starts(with: "\u{7F}ELF".utf8) ? 0o755 : 0o644
    }

    fileprivate func write(_ bytes: [UInt8], toTablePath text: String, mode: Int?, modified: Int? = nil) async throws {
        guard let path = WorkPath(inTable: text) else { return }
        if !text.hasSuffix("/") {
            try await self.write(bytes, to: path, mode: mode ?? self.mode(for: bytes, at: path), modified: modified)
        } else if self[path]?.isDirectory != true {
            self.set(path, to: FileEntry(.directory, mode: 0o755))
        }
    }

    /// In a table, a directory goes with its last file. The draft must have no unsaved change.
    fileprivate func delete(tablePaths: [String]) {
        let paths = tablePaths.compactMap(WorkPath.init(inTable:))
        guard !paths.isEmpty else { return }
        let candidates = Set(paths + paths.flatMap(\.ancestors))
        let needed = Set(self.base.entries().filter { !candidates.contains($0.path) }.flatMap(\.path.ancestors))
        for path in candidates.subtracting(needed) where self[path]?.isDirectory == true || paths.contains(path) {
            self.replace(path, with: nil)
        }
    }
}
