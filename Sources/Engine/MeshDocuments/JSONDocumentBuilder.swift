internal import MeshAPI
internal import MeshCore

/// The tokens of one JSON text as a tree with positions.
struct JSONDocumentBuilder {
    private let bytes: [UInt8]
    private var tokens: ArraySlice<Range<Int>>
    /// Where the last token that was taken begins.
    private var offset = 0
    private var place = Document.Place(line: 1, column: 1)
    private var nodes = 0

    /// Nil if the text is not JSON.
    static func document(in text: String) throws(DocumentError) -> Document? {
        var builder = JSONDocumentBuilder(Array(text.utf8))
        return try builder?.value(depth: 0)
    }

    private init?(_ bytes: [UInt8]) {
        guard let tokens = jsonTokens(of: bytes) else { return nil }
        self.bytes = bytes
        self.tokens = tokens[...]
    }

    private mutating func value(depth: Int) throws(DocumentError) -> Document {
        let token = self.take()
        let place = self.place
        self.nodes += 1
        guard depth <= DocumentParser.depthMax else {
            throw DocumentError("nested deeper than \(DocumentParser.depthMax)", at: place)
        }
        guard self.nodes <= DocumentParser.nodesMax else {
            throw DocumentError("more than \(DocumentParser.nodesMax) values", at: place)
        }
        switch token.unicodeScalars.first {
        case "[":
            var elements: [Document] = []
            while !self.takeEnd() { elements.append(try self.value(depth: depth + 1)) }
            return Document(content: .sequence(elements), place: place)
        case "{":
            return Document(content: .mapping(try self.fields(depth: depth + 1)), place: place)
        case "\"":
            let text = try self.string(token)
            var document = Document(content: .scalar(text), place: place)
            if token.unicodeScalars.count == text.unicodeScalars.count + 2 { document.indent = 1 }
            return document
        default:
            var document = Document(content: token == "null" ? .null : .scalar(token), place: place)
            document.indent = 0
            document.isPlain = true
            return document
        }
    }

    private mutating func fields(depth: Int) throws(DocumentError) -> [Document.Field] {
        var (fields, keys): ([Document.Field], Set<String>) = ([], [])
        while !self.takeEnd() {
            let token = self.take()
            let key = try self.string(token)
            let place = self.place
            guard keys.insert(key).inserted else {
                throw DocumentError("the field '\(key.prefix(64))' appears twice", at: place)
            }
            fields.append(Document.Field(key: key, place: place, value: try self.value(depth: depth)))
        }
        return fields
    }

    private func string(_ token: String) throws(DocumentError) -> String {
        guard let text = try? JSON.decode(String.self, from: token.utf8) else {
            throw DocumentError("the string has half of a surrogate pair", at: self.place)
        }
        return text
    }

    /// Passes the end of an array or object, if that comes next.
    private mutating func takeEnd() -> Bool {
        guard let next = self.tokens.first, "]}".utf8.contains(self.bytes[next.lowerBound]) else { return false }
        self.tokens.removeFirst()
        return true
    }

    private mutating func take() -> String {
        let token = self.tokens.removeFirst()
        for byte in self.bytes[self.offset..<token.lowerBound] where !UTF8.isContinuation(byte) {
            self.place.column += 1
            if byte == 0x0A { self.place = Document.Place(line: self.place.line + 1, column: 1) }
        }
        self.offset = token.lowerBound
        return String(decoding: self.bytes[token], as: UTF8.self)
    }
}
