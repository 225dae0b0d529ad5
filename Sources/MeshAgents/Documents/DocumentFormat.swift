internal import MeshAPI
internal import MeshServices
internal import MeshWorkers

/// The kinds of files whose text a node can read, for RAG, `read_file` and the files of a run.
public enum DocumentFormat: Sendable {
    case pdf, word, html, table, text

    /// Of a file, and of the text in it.
    public static let bytesMax = 50 << 20
    /// How much of a file's start decides its format.
    public static let sampleBytes = 8 << 10
    public static let names = "PDF, DOCX, HTML, CSV, Markdown and other text"

    /// The format that a file's name promises.
    public init?(name: String) {
        guard let format = MediaType.of(name: name).flatMap(Self.init(mediaType:)) else { return nil }
        self = format
    }

    /// Nil for an image, an archive or other binary data.
    public init?(name: String, bytes: [UInt8]) {
        let sample = Array(bytes.prefix(Self.sampleBytes))
        if sample.starts(with: "%PDF-".utf8) {
            self = .pdf
        } else if let named = Self(name: name) {
            self = named
        } else if TextEncoding(detecting: sample) != .utf8 || !sample.contains(0) {
            self = .text
        } else {
            return nil
        }
    }

    init?(mediaType: String) {
        switch mediaType {
        case "application/pdf": self = .pdf
        case MediaType.word: self = .word
        case "text/html", "application/xhtml+xml": self = .html
        case "text/csv", "text/tab-separated-values": self = .table
        case _ where mediaType.hasPrefix("text/"): self = .text
        default: return nil
        }
    }

    /// Throws an `AgentError` whose message continues the file's name, as in "it is not text".
    func text(of bytes: [UInt8], guardian: OrphanGuard?) async throws -> String {
        switch self {
        case .pdf:
            let output = try await Extractor.pdf.run(on: bytes, guardian: guardian)
            guard output.contains(where: { $0 > 0x20 }) else {
                throw AgentError(
                    .invalidInput, "it has no text", hint: "if it is a scan, add the text with a tool such as ocrmypdf")
            }
            // A form feed ends each page.
            return try await BlockingWork.run { _ in
                String(decoding: output.lazy.filter { $0 != 0 }.map { $0 == 0x0C ? 0x0A : $0 }, as: UTF8.self)
            }
        case .word:
            let page = try await Extractor.word.run(on: bytes, guardian: guardian)
            let body = page.firstRange(of: "<body>".utf8)?.lowerBound ?? 0
            return try await BlockingWork.run { _ in HTMLText.of(Array(page[body...])) }
        case .html:
            return try await BlockingWork.run { _ in
                HTMLText.of(Array(try PlainText.decode(bytes, declared: HTMLText.charset(of: bytes)).utf8))
            }
        case .table, .text: return try await BlockingWork.run { _ in try PlainText.decode(bytes) }
        }
    }
}

extension AgentError {
    static let notADocument = AgentError(
        .invalidInput, "it is not text", hint: "the supported types are \(DocumentFormat.names)")
    static let documentTooLarge = AgentError(
        .tooLarge, "it has more than \(DocumentFormat.bytesMax >> 20) MiB", hint: "split it")

    /// An error about a document, with the document's name.
    func about(_ name: String) -> AgentError {
        AgentError(self.code, "\(name.prefix(200)): \(self.message)", hint: self.hint)
    }
}
