package import MeshAPI
package import MeshCore
package import MeshRuns
package import MeshWorkspaces

/// Files that are in no snapshot yet: those of a session's `FileTable`, of a run's input, and of recorded steps that
/// have whole files instead of a snapshot.
package struct LooseFiles: Sendable {
    package enum Source: Sendable {
        case session(size: Int)
        case input(ChatFile)
        case step(ChatFile)

        package var file: ChatFile? {
            switch self {
            case .session: nil
            case .input(let file), .step(let file): file
            }
        }
    }

    package let gate: ActorPath?
    /// The session's files cannot change while a run holds it.
    package let stored: [String: FileTable.File]
    /// That of an empty directory ends with `/`.
    package var files: [String: Source]

    /// A table with a snapshot has only the files whose paths a snapshot cannot have.
    package init(_ table: FileTable, at gate: ActorPath?) {
        self.gate = gate
        self.stored = table.files.filter { WorkPath(inTable: $0.key) != nil }
        self.files = self.stored.mapValues { .session(size: $0.size) }
    }

    package var isChanged: Bool {
        self.files.count != self.stored.count || self.files.values.contains { $0.file != nil }
    }

    package mutating func add(_ input: ChatFile) {
        self.files = self.files.filter { !$0.key.hasPrefix(input.name + "/") }
        self.files[input.name] = .input(input)
    }

    /// Applies a recorded step without a snapshot. Its attachments are new content, and its `files` are deletions and
    /// empty entries.
    package mutating func apply(_ end: StepEnd) {
        guard let writes = end.files else { return }
        for (path, write) in writes {
            self.files[path] = write.data.map { .step(ChatFile(name: path, mediaType: "", bytes: Array($0))) }
        }
        for file in end.findings?.attachments?.files ?? [] { self.files[file.name] = .step(file) }
    }
}

extension WorkPath {
    /// In a `FileTable` and for a worker, the path of an empty directory ends with `/`.
    package init?(inTable text: String) { self.init(text.hasSuffix("/") ? String(text.dropLast()) : text) }

    /// Throws unless a workspace can have all of them.
    package static func check(tablePaths: some Sequence<String>) throws(AgentError) {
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
    /// The mode for new content at a path: that of the file there, or else executable only for a program.
    package func mode(for bytes: [UInt8], at path: WorkPath) -> Int {
        if let old = self[path], old.pieces != nil { return old.mode }
        return bytes.starts(with: "#!".utf8) || bytes.starts(with: "\u{7F}ELF".utf8) ? 0o755 : 0o644
    }

    /// In a table, a directory goes with its last file. The draft must have no unsaved change.
    package func delete(tablePaths: [String]) {
        let paths = tablePaths.compactMap(WorkPath.init(inTable:))
        guard !paths.isEmpty else { return }
        let candidates = Set(paths + paths.flatMap(\.ancestors))
        let needed = Set(self.base.entries().filter { !candidates.contains($0.path) }.flatMap(\.path.ancestors))
        for path in candidates.subtracting(needed) where self[path]?.isDirectory == true || paths.contains(path) {
            self.replace(path, with: nil)
        }
    }
}
