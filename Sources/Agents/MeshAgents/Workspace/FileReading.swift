internal import MeshAPI
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns
internal import MeshWorkers
internal import MeshWorkspaces

/// The tool `read`.
struct FileReading {
    let arguments: JSONValue
    let guardian: OrphanGuard?

    /// Nil is the top directory.
    func result(at path: WorkPath?, in draft: SnapshotDraft) async throws -> FileTool.Answer {
        guard let path, case let entry = try WorkspacePaths(draft.base).entry(at: path), !entry.isDirectory else {
            return FileTool.Answer(try self.listing(of: path, in: draft.base))
        }
        switch try await FileContent(of: entry, at: path, from: draft.reader) {
        case .text(let format):
            try entry.checkSize(atMost: FileContent.bytesMax.text, at: path)
            var page = Page(self.arguments)
            var reader = TextReader(entry, in: format, from: draft.reader, marginBytes: SecretLines.marginBytes)
            while let block = try await reader.next() { page.add(block) }
            return FileTool.Answer(try page.text())
        case .document(let format):
            try entry.checkSize(atMost: FileContent.bytesMax.whole, at: path)
            return FileTool.Answer(try await self.text(of: try await draft.reader.read(entry), as: format, at: path))
        case .image(let type):
            let image = ChatFile(name: path.text, mediaType: type, size: entry.size, blob: entry.reference)
            try Self.checkIsShown(image)
            return FileTool.Answer("[file: \(path), \(type)]", image: image)
        case .binary(let type): throw Self.noText(in: path, type, size: entry.size)
        }
    }

    /// The path is relative to the mount point of the skills.
    func result(at given: String, in skills: SkillSet) async throws -> String {
        let (path, bytes) = try skills.file(at: given)
        switch FileContent(at: path, startingWith: bytes) {
        case .text(let format):
            let file = TextFile(bytes, in: format)
            return try Page(self.arguments, of: file.text).text() + (file.isValid ? "" : "\n" + FileContent.repairNote)
        case .document(let format): return try await self.text(of: bytes, as: format, at: path)
        case .image(let type):
            let image = ChatFile(name: path.name, mediaType: type, bytes: bytes)
            try Self.checkIsShown(image)
            guard let findings = StepFindings.current else { throw Self.noText(in: path, type, size: bytes.count) }
            return findings.add(image)
        case .binary(let type): throw Self.noText(in: path, type, size: bytes.count)
        }
    }

    private func listing(of directory: WorkPath?, in files: Manifest) throws -> String {
        let names = files.paths { $0.parent == directory }.compactMap { path in
            files[path].map { entry in
                path.name + (entry.isDirectory ? "/" : entry.target.map { " -> \($0)" } ?? " (\(entry.size) bytes)")
            }
        }
        guard !names.isEmpty else { return "[the directory is empty]" }
        return try Page(self.arguments, of: names.joined(separator: "\n"), isNumbered: false).text()
    }

    private func text(of bytes: [UInt8], as format: DocumentFormat, at path: WorkPath) async throws -> String {
        let document = try await format.read(bytes, guardian: self.guardian)
        return "[the text that \(path) contains, which edit cannot change]\n"
            + (try Page(self.arguments, of: document.text + document.notes).text())
    }

    private static func checkIsShown(_ image: ChatFile) throws(AgentError) {
        guard [image].shownImages.isEmpty else { return }
        throw AgentError(
            .tooLarge,
            "\(image.name) has \(image.size) bytes, and an image is shown only up to \(ChatFile.shownBytesMax >> 20) MiB",
            hint: "make a smaller copy with a program")
    }

    private static func noText(in path: WorkPath, _ type: String, size: Int) -> AgentError {
        AgentError(
            .invalidArguments, "\(path) is binary (\(type), \(size) bytes), and has no text to read",
            hint: type.hasPrefix("image/") ? "only PNG, JPEG, GIF and WebP images are shown" : "")
    }
}

/// The lines of a text that one call of `read` shows.
private struct Page {
    private static let shown = (lines: 2_000, lineBytes: 2_000, bytes: 48 << 10)

    private let wanted: Range<Int>
    /// With it, the page is a part of one long line.
    private let column: Int?
    private let isNumbered: Bool
    private var lines: [String] = []
    private var bytes = 0
    private var total = 0
    private var isRepaired = false

    init(_ arguments: JSONValue, isNumbered: Bool = true) {
        let first = min(max(1, arguments["offset"]?.integer ?? 1), .max - Self.shown.lines)
        let limit = min(max(1, arguments["limit"]?.integer ?? .max), Self.shown.lines)
        self.column = arguments["column"]?.integer.flatMap { $0 > 1 ? $0 : nil }
        self.wanted = first..<first + (self.column == nil ? limit : 1)
        self.isNumbered = isNumbered
    }

    init(_ arguments: JSONValue, of text: String, isNumbered: Bool = true) {
        self.init(arguments, isNumbered: isNumbered)
        self.add(TextBlock(text))
    }

    mutating func add(_ block: TextBlock) {
        self.total = block.numbers.upperBound - 1
        let secrets = SecretLines(self.wanted, of: block)
        for line in block.lines(self.wanted) where self.bytes < Self.shown.bytes {
            let number = self.wanted.lowerBound + self.lines.count
            let start = self.shownPart(of: secrets[number] ?? line)
            self.lines.append(self.isNumbered ? "\(number)\t\(start)" : start)
            self.bytes += start.utf8.count + 8
            self.isRepaired = self.isRepaired || block.isRepaired
        }
    }

    private func shownPart(of line: ArraySlice<UInt8>) -> String {
        guard self.column != nil || line.count > Self.shown.lineBytes else {
            return String(decoding: line, as: UTF8.self)
        }
        let bytes = ToolSecrets.redact(line)
        func character(at offset: Int) -> Int {
            offset < bytes.count ? bytes[...offset].lastIndex { !UTF8.isContinuation($0) } ?? 0 : bytes.count
        }
        let start = character(at: (self.column ?? 1) - 1)
        let end = character(at: start + (self.column == nil ? Self.shown.lineBytes : Self.shown.bytes))
        let part = String(decoding: bytes[start..<end], as: UTF8.self)
        guard end < bytes.count else { return start < end ? part : "[the line has only \(bytes.count) bytes]" }
        return part + "… [the line has \(bytes.count) bytes; read on with the column \(end + 1)]"
    }

    func text() throws(AgentError) -> String {
        let first = self.wanted.lowerBound
        guard self.total > 0 else { return "[the file is empty]" }
        guard first <= self.total else {
            throw AgentError(.invalidArguments, "the offset is \(first), and there are only \(self.total) lines")
        }
        var lines = self.lines
        let next = first + lines.count
        if self.isRepaired { lines.append(FileContent.repairNote) }
        if next <= self.total { lines.append("[there are \(self.total) lines; read on with the offset \(next)]") }
        return lines.joined(separator: "\n")
    }
}

extension FileEntry {
    func checkSize(atMost bytesMax: Int, at path: WorkPath) throws(AgentError) {
        guard self.size > bytesMax else { return }
        throw AgentError(
            .tooLarge, "\(path) has \(self.size >> 20) MiB, and this tool takes up to \(bytesMax >> 20)",
            hint: "work on it with a program")
    }
}
