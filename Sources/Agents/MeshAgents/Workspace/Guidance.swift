internal import MeshAPI
internal import MeshEngine
internal import MeshRuns
internal import MeshWorkspaces

/// The instructions that a workspace has for agents, in its `AGENTS.md`.
enum Guidance {
    private static let names = ["AGENTS.override.md", "AGENTS.md"]
    private static let bytesMax = 32 << 10
    private static let namesMax = 20
    /// A recorded result with this text makes the run read the instructions again, also in a replay.
    private static let changeMark = "\n[the instructions for you have changed: "

    /// A user's message, as the input guardrails leave it. Empty if there is no such file. Its steps begin with `key`.
    static func text(in workspace: Workspace, guardedBy guardrails: Guardrails, key: String, in run: RunContext)
        async throws -> String
    {
        let text = try await workspace.step("AGENTS.md", key: key, Self.read)
        return text.isEmpty ? "" : try await guardrails.guidance(text, key: key + "/guardrail", in: run)
    }

    /// The last line of the result of a command that has changed the instructions, as a fetch may. Otherwise empty.
    static func note(on draft: SnapshotDraft, since before: Manifest) async throws -> String {
        let after = try await draft.save()
        let git = GitIgnore(of: after, reading: draft.reader)
        // At the top, the file may be a link to another one.
        var changed = Self.names.filter { name in
            let (old, new) = (Self.entry(name, in: before), Self.entry(name, in: after))
            return new.map { !$0.hasContent(of: old) } ?? (old != nil)
        }
        for path in after.changes(since: before) where Self.names.contains(path.name) {
            guard let parent = path.parent, after[path]?.hasContent(of: before[path]) == false,
                try await !git.ignores(parent, isDirectory: true)
            else { continue }
            changed.append(path.text)
        }
        guard !changed.isEmpty else { return "" }
        let names = changed.prefix(Self.namesMax).joined(separator: ", ")
        return Self.changeMark + "\(names). Read and follow them as they are now; no earlier version applies]"
    }

    static func hasChanged(in results: [String]) -> Bool {
        results.contains { $0.utf8.contains(Self.changeMark.utf8) }
    }

    private static func entry(_ name: String, in manifest: Manifest) -> FileEntry? {
        (try? WorkspacePaths(manifest).resolve(name)).flatMap { manifest[$0] }
    }

    private static func read(from draft: SnapshotDraft) async throws -> String {
        var parts: [String] = []
        for name in Self.names where parts.isEmpty {
            guard let path = try? WorkspacePaths(draft.base).resolve(name), let entry = draft[path], entry.size > 0
            else {
                continue
            }
            let text = try await Self.start(of: entry, from: draft.reader)
            parts.append("Follow these instructions of the workspace's \(name):\n\n\(text)")
        }
        // An installed package may have such a file for its own developers.
        let git = GitIgnore(of: draft.base, reading: draft.reader)
        var inner: [WorkPath] = []
        for path in draft.base.paths(where: { $0.text.hasSuffix(".md") && Self.names.contains($0.name) }) {
            if let parent = path.parent, try await !git.ignores(parent, isDirectory: true) { inner.append(path) }
        }
        if !inner.isEmpty {
            parts.append(
                "Before you work in the directory of one of these files, read it and follow it: "
                    + inner.prefix(Self.namesMax).map(\.text).joined(separator: ", "))
        }
        return parts.joined(separator: "\n\n")
    }

    private static func start(of entry: FileEntry, from reader: PackReader) async throws -> String {
        // A byte of the text takes up to four in the file, and a secret across the cut must be read to its end.
        let bytes = try await reader.read(entry, bytesMax: 8 * Self.bytesMax)
        let isWhole = bytes.count == entry.size
        let file = TextFile(bytes, in: TextFormat(ofFileStartingWith: bytes) ?? .plain, isWhole: isWhole)
        let note = file.isValid ? "" : FileContent.repairNote + "\n"
        let text = ToolSecrets.redact((note + file.text).utf8)
        guard !isWhole || text.count > Self.bytesMax else { return String(decoding: text, as: UTF8.self) }
        let end = text.prefix(Self.bytesMax + 1).lastIndex { !UTF8.isContinuation($0) } ?? 0
        return String(decoding: text[..<end], as: UTF8.self) + "\n[The file goes on; read the rest if you need it.]"
    }
}
