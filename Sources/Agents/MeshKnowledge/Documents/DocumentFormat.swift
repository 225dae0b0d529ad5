package import MeshAPI
package import MeshWorkers

/// The kinds of files whose text a node can read, for RAG, `read_file` and the files of a run.
public enum DocumentFormat: Hashable, Sendable {
    case pdf, word, mail, html, table, text
    /// With its extension.
    case office(String)

    /// The size limit for a file, and for the text in it.
    public static let bytesMax = 50 << 20
    /// How much of a file's start decides its format.
    public static let sampleBytes = 8 << 10
    public static let names = "PDF, DOCX, XLSX, PPTX, ODT, EPUB, RTF, mail, HTML, CSV, Markdown and other text"
    /// The media types of `office` and `mail`.
    public static let optionalMediaTypes = MediaType.office.values.sorted() + ["message/rfc822", "application/mbox"]

    /// The format that a file's name promises.
    public init?(name: String) {
        guard let format = MediaType.of(name: name).flatMap({ Self(mediaType: $0) }) else { return nil }
        self = format
    }

    /// Nil for an image, an archive or other binary data.
    public init?(name: String, bytes: [UInt8]) {
        let sample = Array(bytes.prefix(Self.sampleBytes))
        if sample.starts(with: "%PDF-".utf8) {
            self = .pdf
        } else if let markup = Self(markup: sample) {
            self = markup
        } else if let named = Self(name: name) {
            self = named
        } else if TextEncoding.mark(of: sample) != nil || !sample.contains(0) {
            self = .text
        } else {
            return nil
        }
    }

    package init?(mediaType: String, bytes: [UInt8] = []) {
        switch mediaType {
        case "application/pdf": self = .pdf
        case MediaType.word: self = .word
        case "text/html", "application/xhtml+xml": self = .html
        case "text/csv", "text/tab-separated-values": self = .table
        case "message/rfc822", "application/mbox": self = .mail
        case _ where mediaType.hasPrefix("text/"): self = Self(markup: bytes) ?? .text
        default:
            guard let kind = MediaType.office.first(where: { $0.value == mediaType })?.key else { return nil }
            self = .office(kind)
        }
    }

    /// RTF is often called `.doc`, and the files of a mail directory have no extension.
    private init?(markup bytes: [UInt8]) {
        let start = String(decoding: bytes.prefix(Self.sampleBytes), as: UTF8.self).withLineFeeds.lowercased()
        let headers = start.split(separator: "\n", omittingEmptySubsequences: false)
            .dropFirst(start.hasPrefix("from ") ? 1 : 0)
            .prefix { $0.first?.isWhitespace == true || $0.prefix { $0 != " " }.contains(":") }
            .map { $0.prefix { $0 != ":" } }
        let known = Set(headers).intersection(["mime-version", "content-type", "message-id", "received", "return-path"])
        guard start.hasPrefix("{\\rtf") || known.count > 1 else { return nil }
        self = known.count > 1 ? .mail : .office("rtf")
    }

    /// Throws an `AgentError` whose message continues the file's name, as in "it is not text".
    package func read(_ bytes: [UInt8], guardian: OrphanGuard?, encoding: TextEncoding? = nil, isWhole: Bool = true)
        async throws -> DocumentText
    {
        switch self {
        case .pdf: return try await .pdf(bytes, guardian: guardian)
        case .word: return try await .word(bytes, guardian: guardian)
        case .office(let kind): return try await .read(bytes, as: kind, by: .office, guardian: guardian)
        case .mail: return try await .read(bytes, as: "mail", by: .mail, guardian: guardian)
        case .html:
            let page = try await DocumentText.plain(
                bytes, encoding: encoding ?? HTMLPage.encoding(of: bytes), isWhole: isWhole)
            return DocumentText(text: try await HTMLPage.text(of: Array(page.text.utf8), guardian: guardian))
        case .table, .text: return try await .plain(bytes, encoding: encoding, isWhole: isWhole)
        }
    }
}

extension AgentError {
    package static let notADocument = AgentError(
        .invalidInput, "it is not text", hint: "the supported types are \(DocumentFormat.names)")
    package static let documentTooLarge = AgentError(
        .tooLarge, "it has more than \(DocumentFormat.bytesMax >> 20) MiB", hint: "split it")

    /// An error about a document, with the document's name.
    package func about(_ name: String) -> AgentError {
        AgentError(self.code, "\(name.prefix(200)): \(self.message)", hint: self.hint)
    }
}
