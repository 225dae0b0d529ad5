internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshEngine
internal import MeshKnowledge
internal import MeshRuns
internal import MeshWorkers
internal import MeshWorkspaces

/// The tools of the built-in `workspace`. They work on the run's snapshot, and so need no sandbox.
public enum FileTool: String, CaseIterable, Sendable {
    case read, write, edit, search

    static let builtinName = "workspace"
    /// The size limit for a file that is read or edited.
    private static let fileBytesMax = 16 << 20
    private static let shown = (lines: 2_000, lineLength: 2_000, bytes: 48 << 10)

    var description: String {
        switch self {
        case .read:
            "Reads a file of the workspace, with the number of each line before it, or lists a directory. "
                + "Documents such as PDF and Word files are read as text."
        case .write: "Creates a file in the workspace with its directories, or replaces all of its content."
        case .edit:
            "Replaces a text in a file of the workspace. old_string must match exactly, with its whitespace and "
                + "without line numbers, and only once unless replace_all is true."
        case .search:
            "Finds the lines that match a regular expression in the workspace's files. Without a pattern it lists files."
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
                    ], []
                )
            }
        return ["type": "object", "properties": properties, "required": required, "additionalProperties": false]
    }

    func call(_ arguments: JSONValue, in draft: SnapshotDraft, skills: SkillSet?, guardian: OrphanGuard?) async throws
        -> String
    {
        let given = arguments["path"]?.string ?? ""
        let files = WorkspacePaths(draft.base)
        if let skills, given.hasPrefix(SkillSet.mountPoint + "/") {
            guard self == .read else { throw AgentError(.notPermitted, "the files of skills can only be read") }
            return try Self.lines(
                of: try skills.text(at: String(given.dropFirst(SkillSet.mountPoint.count + 1))), arguments)
        }
        let path = try files.resolve(given)
        switch self {
        case .read: return try await self.read(path, arguments, in: draft, guardian: guardian)
        case .search:
            if let path { _ = try files.entry(at: path) }
            return try await FileSearch(arguments, within: path).result(in: draft)
        case .write, .edit:
            guard let path, draft[path]?.isDirectory != true else {
                throw AgentError(.invalidArguments, "'\(given.prefix(80))' is a directory", hint: "name a file in it")
            }
            var text = arguments["content"]?.string ?? ""
            var said = draft[path] == nil ? "created" : "replaced"
            if self == .edit {
                let bytes = try await Self.bytes(of: try files.entry(at: path), at: path, in: draft)
                guard let old = String(validating: bytes, as: UTF8.self), !bytes.contains(0) else {
                    throw AgentError(.invalidArguments, "\(path) is not text in UTF-8, so it cannot be edited")
                }
                (text, said) = try TextEdit(arguments).applied(to: old)
            }
            let bytes = Array(text.utf8)
            try await draft.write(bytes, to: path, mode: draft.mode(for: bytes, at: path))
            return "\(path): \(said)" + (self == .write ? ", \(bytes.count) bytes" : "")
        }
    }

    private func read(_ path: WorkPath?, _ arguments: JSONValue, in draft: SnapshotDraft, guardian: OrphanGuard?)
        async throws -> String
    {
        guard let path, case let entry = try WorkspacePaths(draft.base).entry(at: path), !entry.isDirectory else {
            let names = draft.base.entries(within: path).filter { $0.path.parent == path }.map { path, entry in
                path.name + (entry.isDirectory ? "/" : entry.target.map { " -> \($0)" } ?? " (\(entry.size) bytes)")
            }
            return names.isEmpty
                ? "[the directory is empty]"
                : try Self.lines(of: names.joined(separator: "\n"), arguments, numbered: false)
        }
        let bytes = try await Self.bytes(of: entry, at: path, in: draft)
        let format = DocumentFormat(name: path.name, bytes: bytes)
        if format != .pdf, !bytes.contains(0), let text = String(validating: bytes, as: UTF8.self) {
            return try Self.lines(of: text, arguments)
        }
        guard let format else {
            let type = MediaType.of(name: path.name, bytes: Array(bytes.prefix(DocumentFormat.sampleBytes)))
            throw AgentError(
                .invalidArguments, "\(path) is binary (\(type), \(bytes.count) bytes), and has no text to read")
        }
        let document = try await format.read(bytes, guardian: guardian)
        return "[the text that \(path) contains, which edit cannot change]\n"
            + (try Self.lines(of: document.text + document.notes, arguments))
    }

    private static func bytes(of entry: FileEntry, at path: WorkPath, in draft: SnapshotDraft) async throws -> [UInt8] {
        guard entry.size <= Self.fileBytesMax else {
            throw AgentError(
                .tooLarge, "\(path) has \(entry.size >> 20) MiB, and this tool takes up to \(Self.fileBytesMax >> 20)",
                hint: "work on it with a program")
        }
        return try await draft.reader.read(entry)
    }

    private static func lines(of text: String, _ arguments: JSONValue, numbered: Bool = true) throws -> String {
        let lines = text.lines
        let first = max(1, arguments["offset"]?.integer ?? 1)
        guard !lines.isEmpty else { return "[the file is empty]" }
        guard first <= lines.count else {
            throw AgentError(.invalidArguments, "the offset is \(first), and there are only \(lines.count) lines")
        }
        var shown = [String]()
        var bytes = 0
        let limit = min(max(1, arguments["limit"]?.integer ?? .max), Self.shown.lines)
        for line in lines[(first - 1)...].prefix(limit) where bytes < Self.shown.bytes {
            let start = line.shortenedLine(to: Self.shown.lineLength)
            shown.append(numbered ? "\(first + shown.count)\t\(start)" : start)
            bytes += start.utf8.count + 8
        }
        let next = first + shown.count
        if next <= lines.count { shown.append("[there are \(lines.count) lines; read on with the offset \(next)]") }
        return shown.joined(separator: "\n")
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
        return String(decoding: self.utf8.prefix(bytesMax), as: UTF8.self) + "… [the line has \(self.utf8.count) bytes]"
    }
}
