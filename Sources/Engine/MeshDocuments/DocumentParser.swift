internal import MeshAPI
internal import MeshCore

/// Text to documents, within bounds: the text comes from outside and may be made to hurt.
public enum DocumentParser {
    package static let bytesMax = 1 << 20
    package static let documentsMax = 256
    static let depthMax = 32
    static let nodesMax = 20_000

    /// One document of a stream and its text.
    public struct Part: Sendable {
        public var document: Document
        public var text: String
        /// Lines of the stream before it.
        public var firstLine: Int
    }

    public static func parse(_ bytes: [UInt8]) throws(DocumentError) -> [Part] {
        guard bytes.count <= self.bytesMax else {
            throw DocumentError("more than \(self.bytesMax) bytes", at: nil, hint: "split the file")
        }
        let text: String
        do { text = try TextEncoding.decode(bytes) } catch {
            throw DocumentError(error.message, at: nil, hint: error.hint)
        }
        // libyaml refuses some valid JSON, such as tabs and surrogate pairs.
        if text.first(where: { !$0.isWhitespace }).map("{[".contains) == true,
            let document = try JSONDocumentBuilder.document(in: text)
        {
            return [Part(document: document, text: text, firstLine: 0)]
        }
        var parts: [Part] = []
        for (line, piece) in split(text) {
            let found: Document?
            do { found = try DocumentBuilder.document(in: piece, firstLine: line) } catch {
                throw DocumentError(error.message, at: error.place, hint: pastingHint(for: piece) ?? error.hint)
            }
            guard let document = found else { continue }
            if case .null = document.content { continue }
            guard parts.count < self.documentsMax else {
                throw DocumentError("more than \(self.documentsMax) documents", at: nil, hint: "split the file")
            }
            // Without the line of a bare marker, a document has the same text wherever it stands in a file.
            let hasMarker = piece.hasPrefix("   \n")
            parts.append(
                Part(
                    document: document, text: hasMarker ? String(piece.dropFirst(4)) : piece,
                    firstLine: hasMarker ? line + 1 : line))
        }
        return parts
    }
}

/// Names what comes along when text is copied from a web page or a chat, and makes libyaml fail obscurely.
private func pastingHint(for text: String) -> String? {
    if text.hasPrefix("```") { return "remove the Markdown fence (```)" }
    if text.contains(":\u{A0}") { return "a no-break space (U+00A0) follows a colon; type a plain space" }
    return text.hasPrefix("//") ? "JSON has no comments, and those of YAML begin with #" : nil
}

/// At lines that begin with `---` or `...`: YAML ends a document there whatever it was in the middle of (YAML 1.2, 9.1.2).
private func split(_ text: String) -> [(firstLine: Int, text: String)] {
    var pieces: [(Int, String)] = []
    var current: [Substring] = []
    var first = 0
    // What ends a line on Windows is one character.
    let lines = text.split(omittingEmptySubsequences: false) { $0 == "\n" || $0 == "\r\n" || $0 == "\r" }
    for (index, whole) in lines.enumerated() {
        // Files that were concatenated keep their byte order marks.
        let line = whole.drop { $0 == "\u{FEFF}" }
        let isMarker = ["---", "..."].contains(line.prefix(3)) && line.dropFirst(3).first?.isWhitespace != false
        if isMarker {
            // The last line break belongs to a block scalar that ends there.
            pieces.append((first, current.joined(separator: "\n") + "\n"))
            // What follows on the line of the marker belongs to the document; columns stay what they were.
            current = ["   " + line.dropFirst(3)]
            first = index
        } else {
            current.append(line)
        }
    }
    pieces.append((first, current.joined(separator: "\n")))
    return pieces.filter { piece in
        !piece.1.split(separator: "\n").allSatisfy { line in
            let text = line.drop { $0.isWhitespace }
            return text.isEmpty || text.hasPrefix("#") || line.hasPrefix("%")
        }
    }
}
