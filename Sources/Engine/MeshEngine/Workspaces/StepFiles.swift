internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshWorkspaces

/// Chooses which of the files that a step has written are among its run's `files`.
struct StepFiles {
    /// The size limit for the list of files in one step's entry.
    private static let listBytesMax = 256 << 10
    /// A step that writes no more than this crowds out little, so git's rules are not read for it.
    private static let small = (count: 20, bytes: 8 << 20)

    private let candidates: [(path: WorkPath, entry: FileEntry)]
    private let draft: SnapshotDraft

    init(_ written: [WorkPath], in draft: SnapshotDraft) {
        self.candidates = written.filter { !$0.isOfGit && !$0.isSavedOutput }.compactMap { path in
            draft[path].flatMap { $0.size > 0 ? (path: path, entry: $0) : nil }
        }
        self.draft = draft
    }

    /// They stay where they are, since the run holds their packs. If not all fit, those that git does not ignore come
    /// first, and then those nearest to the top.
    ///
    /// - Returns: also the value of `WorkspaceChange.ignored`.
    func listing(mediaType: Workspace.MediaTypes) async throws -> (files: [ChatFile], ignored: [Int]?) {
        let ignored = try await self.ignoredPaths()
        let ranked = self.candidates.map { file in
            (rank: (ignored.contains(file.path) ? 1 : 0, file.path.text.names.count, file.path), file: file)
        }
        var room = ListedFiles()
        var bytes = 0
        var chosen = [(path: WorkPath, entry: FileEntry)]()
        for (_, file) in ranked.sorted(by: { $0.rank < $1.rank }) {
            guard bytes < Self.listBytesMax, room.take(file.entry.size) else { continue }
            bytes += file.path.text.utf8.count + file.entry.reference.utf8.count
            chosen.append(file)
        }
        chosen.sort { $0.path < $1.path }
        var files: [ChatFile] = []
        for (path, entry) in chosen {
            let type = mediaType(path.text, try await self.draft.reader.read(entry, bytesMax: 1))
            files.append(ChatFile(name: path.text, mediaType: type, size: entry.size, blob: entry.reference))
        }
        let positions = chosen.indices.filter { ignored.contains(chosen[$0].path) }
        return (files, positions.isEmpty ? nil : positions)
    }

    private func ignoredPaths() async throws -> Set<WorkPath> {
        let bytes = self.candidates.reduce(0) { $0 + $1.entry.size }
        guard self.candidates.count > Self.small.count || bytes > Self.small.bytes else { return [] }
        let git = GitIgnore(of: self.draft.base, reading: self.draft.reader)
        var ignored = Set<WorkPath>()
        for (path, _) in self.candidates where try await git.ignores(path) { ignored.insert(path) }
        return ignored
    }
}
