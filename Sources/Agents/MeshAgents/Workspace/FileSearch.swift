internal import MeshAPI
internal import MeshDocuments
internal import MeshRuns
internal import MeshWorkers
internal import MeshWorkspaces

/// The tool `search`. It says what it has left out.
struct FileSearch {
    private static let shown = (files: 300, ignored: 5)

    private let pattern: BoundedRegex?
    private let glob: BoundedRegex?
    private let top: WorkPath?
    private let includesIgnored: Bool

    init(_ arguments: JSONValue, within top: WorkPath?) throws(AgentError) {
        func compiled(_ name: String, _ translate: (String) -> String) throws(AgentError) -> BoundedRegex? {
            guard let text = arguments[name]?.string, !text.isEmpty else { return nil }
            do { return try BoundedRegex(translate(text), isUnicode: true) } catch {
                throw AgentError(
                    .invalidArguments, "the \(name) is invalid: \(error)",
                    hint: name == "glob" ? "" : "put a backslash before ( [ { * + ? to find these characters")
            }
        }
        self.pattern = try compiled("pattern") { "(*ANYCRLF)(?m)" + $0 }
        self.glob = try compiled("glob", Self.expression)
        self.top = top
        self.includesIgnored = arguments["include_ignored"] == true
    }

    /// Those that it may list or search, with those that git ignores.
    func files(in manifest: Manifest) async throws -> [(path: WorkPath, entry: FileEntry)] {
        var files: [(path: WorkPath, entry: FileEntry)] = []
        for (path, entry) in manifest.entries(within: self.top)
        where !entry.isDirectory && (!path.isOfGit || self.top?.isOfGit == true) {
            if try await self.matchesGlob(path) { files.append((path, entry)) }
        }
        return files
    }

    func result(in draft: SnapshotDraft, guardian: OrphanGuard?) async throws -> String {
        var files = try await self.files(in: draft.base)
        let notes = try await self.removeIgnored(from: &files, in: draft)
        let lines: [String]
        if files.isEmpty {
            lines = ["[no files]"]
        } else if let pattern = self.pattern {
            var search = ContentSearch(for: pattern, within: self.top, from: draft.reader, guardian: guardian)
            lines = try await search.lines(in: files)
        } else {
            let more = "[\(files.count) files in all; narrow the search with path or glob]"
            lines = files.prefix(Self.shown.files).map(\.path.text) + (files.count > Self.shown.files ? [more] : [])
        }
        return (lines + notes).joined(separator: "\n")
    }

    /// Returns what the model is told about them. A call whose `path` is ignored has asked for all that is there.
    private func removeIgnored(from files: inout [(path: WorkPath, entry: FileEntry)], in draft: SnapshotDraft)
        async throws -> [String]
    {
        guard !self.includesIgnored else { return [] }
        let git = GitIgnore(of: draft.base, reading: draft.reader)
        if let top = self.top, try await git.ignores(top, isDirectory: draft[top]?.isDirectory == true) { return [] }
        var ignored = Set<WorkPath>()
        var places: [(path: WorkPath, name: String)] = []
        for (path, _) in files where try await git.ignores(path) {
            await Task.yield()
            ignored.insert(path)
            guard places.count <= Self.shown.ignored, !places.contains(where: { path.isWithin($0.path) }) else {
                continue
            }
            var place = (path: path, name: path.text)
            for directory in path.ancestors.reversed() where try await git.ignores(directory, isDirectory: true) {
                place = (directory, directory.text + "/")
            }
            places.append(place)
        }
        guard !ignored.isEmpty else { return [] }
        files.removeAll { ignored.contains($0.path) }
        let names = places.prefix(Self.shown.ignored).map(\.name) + (places.count > Self.shown.ignored ? ["…"] : [])
        return [
            "[left out: \(ignored.count) file(s) that git ignores (\(names.joined(separator: ", "))); "
                + "set include_ignored, or name one in path]"
        ]
    }

    private func matchesGlob(_ path: WorkPath) async throws -> Bool {
        guard let glob = self.glob else { return true }
        try await Self.pause()
        var allowance = BoundedRegex.Allowance()
        do {
            for form in Set([path, path.relative(to: self.top) ?? path])
            where try glob.firstMatch(in: form.text, within: &allowance) != nil { return true }
            return false
        } catch { throw AgentError(.invalidArguments, "the glob takes too long to match", hint: "use fewer stars") }
    }

    /// A model chooses the patterns, so a search must give way to other work, and end at its timeout.
    static func pause() async throws {
        await Task.yield()
        try Task.checkCancellation()
    }

    /// A glob without a slash matches a name in any directory.
    private static func expression(ofGlob glob: String) -> String {
        var rest = glob.trimmingPrefix("./")
        var text = glob.contains("/") ? "^" : "(?:^|/)"
        var depth = 0
        while let character = rest.popFirst() {
            switch character {
            case "*" where rest.hasPrefix("*/"):
                text += "(?:.*/)?"
                rest = rest.dropFirst(2)
            case "*" where rest.hasPrefix("*"):
                text += ".*"
                rest = rest.dropFirst()
            case "*": text += "[^/]*"
            case "?": text += "[^/]"
            case "{":
                text += "(?:"
                depth += 1
            case "}" where depth > 0:
                text += ")"
                depth -= 1
            case "," where depth > 0: text += "|"
            case "[" where rest.hasPrefix("!"):
                text += "[^"
                rest = rest.dropFirst()
            case "[", "]", "-": text.append(character)
            default: text += BoundedRegex.escape(String(character))
            }
        }
        return text + "$"
    }
}
