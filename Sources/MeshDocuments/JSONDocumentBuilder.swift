internal import MeshAPI

/// One JSON text as a tree with positions. The text has been checked with `isJSON`, so this only follows its tokens.
struct JSONDocumentBuilder {
    private var rest: Substring.UnicodeScalarView
    private var place = Document.Place(line: 1, column: 1)
    private var nodes = 0

    static func document(in text: String) throws(DocumentError) -> Document {
        var builder = JSONDocumentBuilder(rest: text[...].unicodeScalars)
        return try builder.value(depth: 0)
    }

    private init(rest: Substring.UnicodeScalarView) { self.rest = rest }

    private mutating func value(depth: Int) throws(DocumentError) -> Document {
        let first = self.skipToToken()
        let place = self.place
        self.nodes += 1
        guard depth <= DocumentParser.depthMax else {
            throw DocumentError("nested deeper than \(DocumentParser.depthMax)", at: place)
        }
        guard self.nodes <= DocumentParser.nodesMax else {
            throw DocumentError("more than \(DocumentParser.nodesMax) values", at: place)
        }
        switch first {
        case "[":
            self.advance()
            var elements: [Document] = []
            while !self.takeEnd() { elements.append(try self.value(depth: depth + 1)) }
            return Document(content: .sequence(elements), place: place)
        case "{":
            self.advance()
            return Document(content: .mapping(try self.fields(depth: depth + 1)), place: place)
        case "\"":
            let text = try self.string()
            var document = Document(content: .scalar(text), place: place)
            if self.place.column - place.column == text.unicodeScalars.count + 2 { document.indent = 1 }
            return document
        default:
            let word = String(self.rest.prefix { !" \t\r\n,]}".unicodeScalars.contains($0) })
            for _ in word.unicodeScalars { self.advance() }
            var document = Document(content: word == "null" ? .null : .scalar(word), place: place)
            (document.indent, document.isPlain) = (0, true)
            return document
        }
    }

    private mutating func fields(depth: Int) throws(DocumentError) -> [Document.Field] {
        var (fields, keys): ([Document.Field], Set<String>) = ([], [])
        while !self.takeEnd() {
            let place = self.place
            let key = try self.string()
            guard keys.insert(key).inserted else {
                throw DocumentError("the field '\(key.prefix(64))' appears twice", at: place)
            }
            fields.append(Document.Field(key: key, place: place, value: try self.value(depth: depth)))
        }
        return fields
    }

    private mutating func string() throws(DocumentError) -> String {
        let (start, place) = (self.rest, self.place)
        self.advance()
        while let scalar = self.advance(), scalar != "\"" { if scalar == "\\" { self.advance() } }
        let literal = String(start[..<self.rest.startIndex])
        guard let text = try? JSON.decode(String.self, from: literal.utf8) else {
            throw DocumentError("the string has half of a surrogate pair", at: place)
        }
        return text
    }

    /// Passes the end of an array or object, if that comes next.
    private mutating func takeEnd() -> Bool {
        if let next = self.skipToToken(), next != "]", next != "}" { return false }
        self.advance()
        return true
    }

    private mutating func skipToToken() -> Unicode.Scalar? {
        while let next = self.rest.first, " \t\r\n,:".unicodeScalars.contains(next) { self.advance() }
        return self.rest.first
    }

    @discardableResult
    private mutating func advance() -> Unicode.Scalar? {
        let scalar = self.rest.popFirst()
        self.place.column += 1
        if scalar == "\n" { self.place = Document.Place(line: self.place.line + 1, column: 1) }
        return scalar
    }
}
