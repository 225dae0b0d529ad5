internal import MeshAPI
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns

/// What `read_file` makes of a file's bytes.
struct ReadFile {
    /// Leaves room in a result for the note at its end.
    private static let pageBytes = ToolLimits.resultBytesMax - 128

    let path: String
    let bytes: [UInt8]

    /// `offset` counts the bytes of the redacted text in UTF-8.
    func result(from offset: Int, isRaw: Bool, using environment: ToolEnvironment) async throws -> String {
        if let type = MediaType.of(signature: self.bytes), type.hasPrefix("image/"), let step = StepFindings.current {
            guard self.bytes.count <= RunFile.bytesMax else {
                throw AgentError(.tooLarge, "an image has at most \(RunFile.bytesMax >> 20) MiB")
            }
            let name = String(self.path.split(separator: "/").last ?? "")
            return step.add(ChatFile(name: name, mediaType: type, bytes: self.bytes))
        }
        guard let format = DocumentFormat(name: self.path, bytes: self.bytes) else { throw AgentError.notADocument }
        let isPlain = isRaw && [.html, .mail, .office("rtf")].contains(format)
        // The start of a long text, such as a log, can be read without the rest.
        let isCut = self.bytes.count > DocumentFormat.bytesMax
        guard !isCut || isPlain || [.html, .table, .text].contains(format) else { throw AgentError.documentTooLarge }
        let bytes = isCut ? Array(self.bytes.prefix(DocumentFormat.bytesMax)) : self.bytes
        let document = try await (isPlain ? .text : format).read(
            bytes, guardian: environment.guardian, encoding: format == .html ? HTMLPage.encoding(of: bytes) : nil,
            isWhole: !isCut)
        let text = ToolSecrets.redact((document.text + document.notes).utf8)
        guard offset == 0 || 0..<text.count ~= offset else {
            throw AgentError(.invalidArguments, "the offset is beyond its text, which has \(text.count) bytes")
        }
        let start = String(decoding: text.prefix(Self.pageBytes), as: UTF8.self)
        let header = format == .table && offset > 0 ? CSVTable(start.withLineFeeds).header + "\n" : ""
        let end = Self.end(ofPage: offset, in: text, size: Self.pageBytes - header.utf8.count)
        let page = header + String(decoding: text[offset..<end], as: UTF8.self)
        if end < text.count {
            return page + (page.utf8.last == 0x0A ? "" : "\n")
                + "[truncated: \(text.count - end) more bytes; continue with offset \(end)]"
        }
        return page + (isCut ? "\n[truncated: only the first \(DocumentFormat.bytesMax >> 20) MiB can be read]" : "")
    }

    /// After a line if one ends in the page's second half, and otherwise after a character.
    private static func end(ofPage start: Int, in text: [UInt8], size: Int) -> Int {
        guard text.count - start > size else { return text.count }
        if let line = text[(start + size / 2)..<(start + size)].lastIndex(of: 0x0A) { return line + 1 }
        return text[...(start + size)].lastIndex { !UTF8.isContinuation($0) } ?? text.count
    }
}
