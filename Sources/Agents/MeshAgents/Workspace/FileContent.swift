internal import MeshAPI
internal import MeshKnowledge
internal import MeshWorkspaces

/// What a file is to the tools. They all ask this type, so `search` and `edit` find the text that `read` shows.
enum FileContent {
    case text(TextFormat)
    /// A program extracts its text.
    case document(DocumentFormat)
    case image(mediaType: String)
    case binary(mediaType: String)

    /// The size limits for a text that is read in blocks, and for a file that must be in memory at once.
    static let bytesMax = (text: 100 << 20, whole: 16 << 20)
    static let conversionHint = "first convert the file from its real encoding to UTF-8 with a program such as iconv"
    static let repairNote =
        "[the file is not UTF-8, so \u{FFFD} stands for some bytes, which edit keeps; to read them, \(conversionHint)]"

    init(of entry: FileEntry, at path: WorkPath, from reader: PackReader) async throws {
        self.init(at: path, startingWith: try await reader.read(entry, bytesMax: TextFormat.sampleBytes))
    }

    init(at path: WorkPath, startingWith bytes: [UInt8]) {
        let signature = MediaType.of(signature: bytes)
        let format = TextFormat(ofFileStartingWith: bytes)
        if path.isSavedOutput {
            // A command may print any bytes.
            self = .text(.plain)
        } else if signature == "application/pdf" {
            self = .document(.pdf)
        } else if let format {
            self = Self.foreign(named: path.name, bytes, in: format) ?? .text(format)
        } else if let signature, signature.hasPrefix("image/") {
            self = .image(mediaType: signature)
        } else if let named = DocumentFormat(name: path.name), ![.text, .table, .html].contains(named) {
            self = .document(named)
        } else {
            self = .binary(mediaType: signature ?? MediaType.of(name: path.name) ?? "application/octet-stream")
        }
    }

    /// A document that is not UTF-8, such as a mail or a web page, names its own encoding, which may be any.
    private static func foreign(named name: String, _ bytes: [UInt8], in format: TextFormat) -> FileContent? {
        guard !TextFile(bytes, in: format, isWhole: false).isValid else { return nil }
        switch DocumentFormat(name: name, bytes: bytes) {
        case .text, .table, .html:
            let isMarkup = [".html", ".htm", ".xhtml", ".xml"].contains(where: name.lowercased().hasSuffix)
            return TextFormat(ofFileStartingWith: bytes, named: isMarkup ? HTMLPage.encoding(of: bytes) : nil).map(
                Self.text)
        case let other: return other.map(Self.document)
        }
    }
}
