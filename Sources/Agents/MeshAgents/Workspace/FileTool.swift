internal import MeshAPI
internal import MeshDocuments
internal import MeshJournal
internal import MeshRuns
internal import MeshWorkers
internal import MeshWorkspaces

/// The tools of the built-in `workspace`. They work on the run's snapshot, and so need no sandbox.
public enum FileTool: String, CaseIterable, Sendable {
    case read, write, edit, search

    /// What a call gives to the model.
    struct Answer: Sendable {
        var text: String
        /// A file of the workspace.
        var image: ChatFile?

        init(_ text: String, image: ChatFile? = nil) {
            self.text = text
            self.image = image
        }
    }

    static let builtinName = "workspace"

    var description: String {
        switch self {
        case .read:
            "Reads a file of the workspace, with the number of each line before it, or lists a directory. "
                + "Documents such as PDF and Word files are read as text, and images are shown."
        case .write:
            "Creates a file in the workspace with its directories, or replaces all of its content. "
                + "A file keeps its encoding and its line ends."
        case .edit:
            "Replaces a text in a file of the workspace. old_string must match exactly, with its whitespace and "
                + "without line numbers, and only once unless replace_all is true."
        case .search:
            "Finds the lines that match a regular expression in the workspace's files and documents. Without a "
                + "pattern it lists files. It leaves out what git ignores."
        }
    }

    var parameters: JSONValue {
        func field(_ type: String, _ description: String? = nil) -> JSONValue {
            description.map { ["type": .string(type), "description": .string($0)] } ?? ["type": .string(type)]
        }
        let path = field("string", "Relative to the workspace.")
        let (properties, required): (JSONValue, JSONValue) =
            switch self {
            case .read:
                (
                    [
                        "path": path, "offset": field("integer", "The first line, counted from 1."),
                        "limit": field("integer", "How many lines."),
                        "column": field("integer", "Only to continue the long line at offset, from this byte."),
                    ], ["path"]
                )
            case .write: (["path": path, "content": field("string")], ["path", "content"])
            case .edit:
                (
                    [
                        "path": path, "old_string": field("string"), "new_string": field("string"),
                        "replace_all": field("boolean"),
                    ], ["path", "old_string", "new_string"]
                )
            case .search:
                (
                    [
                        "pattern": field("string", "A regular expression; begin it with (?i) to ignore case."),
                        "path": field("string", "A file or directory to search in."),
                        "glob": field("string", "Only these files, such as *.py or src/**/*.{ts,js}."),
                        "include_ignored": field("boolean", "Also the files that git ignores, such as dependencies."),
                    ], []
                )
            }
        return ["type": "object", "properties": properties, "required": required, "additionalProperties": false]
    }

    /// `scratch` has the paths that are scratch space to one of the agent's tools.
    func call(
        _ arguments: JSONValue, in draft: SnapshotDraft, skills: SkillSet?, scratch: [WorkPath], guardian: OrphanGuard?
    ) async throws -> Answer {
        let given = arguments["path"]?.string ?? ""
        let files = WorkspacePaths(draft.base)
        let reading = FileReading(arguments: arguments, guardian: guardian)
        if let skills, given.hasPrefix(SkillSet.mountPoint + "/") {
            guard self == .read else { throw AgentError(.notPermitted, "the files of skills can only be read") }
            return Answer(
                try await reading.result(at: String(given.dropFirst(SkillSet.mountPoint.count + 1)), in: skills))
        }
        let path = try files.resolve(given)
        switch self {
        case .read: return try await reading.result(at: path, in: draft)
        case .search:
            if let path { _ = try files.entry(at: path) }
            return Answer(try await FileSearch(arguments, within: path).result(in: draft, guardian: guardian))
        case .write, .edit:
            guard let path, draft[path]?.isDirectory != true else {
                throw AgentError(.invalidArguments, "'\(given.prefix(80))' is a directory", hint: "name a file in it")
            }
            let (bytes, said) =
                try await self == .edit
                ? Self.edited(path, as: TextEdit(arguments), in: draft)
                : Self.written(arguments["content"]?.string ?? "", to: path, in: draft)
            try await draft.write(bytes, to: path, mode: draft.mode(for: bytes, at: path))
            guard let hidden = scratch.first(where: path.isWithin) else { return Answer("\(path): \(said)") }
            return Answer(
                "\(path): \(said)\n[\(hidden) is scratch space, so programs do not see this file; "
                    + "for them, write it with a program or to another path]")
        }
    }

    private static func edited(_ path: WorkPath, as edit: TextEdit, in draft: SnapshotDraft) async throws
        -> (bytes: [UInt8], said: String)
    {
        let entry = try WorkspacePaths(draft.base).entry(at: path)
        try entry.checkSize(atMost: FileContent.bytesMax.whole, at: path)
        let bytes = try await draft.reader.read(entry)
        guard case .text(let format) = FileContent(at: path, startingWith: bytes) else {
            throw AgentError(.invalidArguments, "\(path) is not text, so it cannot be edited")
        }
        let file = TextFile(bytes, in: format)
        guard file.bytes == bytes else {
            throw AgentError(
                .invalidArguments, "\(path) has bytes that are not valid in its encoding, and an edit would lose them",
                hint: "replace all of it with write")
        }
        return try edit.applied(to: file)
    }

    private static func written(_ text: String, to path: WorkPath, in draft: SnapshotDraft) async throws
        -> (bytes: [UInt8], said: String)
    {
        guard let entry = draft[path] else { return (Array(text.utf8), "created, \(text.utf8.count) bytes") }
        let old = try await draft.reader.read(entry, bytesMax: FileContent.bytesMax.whole)
        guard case .text(let format) = FileContent(at: path, startingWith: old) else {
            return (Array(text.utf8), "replaced, \(text.utf8.count) bytes; it is now text in UTF-8")
        }
        let file = TextFile(old, in: format, isWhole: old.count == entry.size)
        guard file.isValid || !text.unicodeScalars.contains("\u{FFFD}"), let (bytes, change) = file.rewritten(as: text)
        else {
            throw AgentError(
                .invalidArguments,
                "\(path) is not UTF-8, and this content would lose letters, so the file is unchanged",
                hint: "change it with edit, or " + FileContent.conversionHint)
        }
        return (bytes, "replaced, \(bytes.count) bytes" + (change.map { "; " + $0 } ?? ""))
    }
}

extension String {
    /// Without their line ends.
    var lines: [String] {
        let lines = self.utf8.split(separator: 0x0A, omittingEmptySubsequences: false)
        return lines.dropLast(lines.last?.isEmpty == true ? 1 : 0).map {
            String(Substring($0.dropLast($0.last == 0x0D ? 1 : 0)))
        }
    }

    func shortenedLine(to bytesMax: Int) -> String {
        guard self.utf8.count > bytesMax else { return self }
        let bytes = ToolSecrets.redact(self.utf8)
        let start = String(decoding: bytes.prefix(bytesMax), as: UTF8.self)
        return bytes.count > bytesMax ? start + "… [the line has \(bytes.count) bytes]" : start
    }
}
