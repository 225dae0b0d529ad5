public import MeshAPI

extension Document.Place {
    /// The place of values that do not come from a text.
    static let nowhere = Document.Place(line: 0, column: 0)

    var known: Document.Place? { self == .nowhere ? nil : self }
}

extension Document {
    /// A document without positions.
    public init(_ json: JSONValue) {
        let content: Content =
            switch json {
            case .null: .null
            case .bool, .integer, .number, .numeral, .string: .scalar(json.text)
            case .array(let elements): .sequence(elements.map { Document($0) })
            case .object(let members):
                .mapping(
                    members.map {
                        Field(key: $0.key, place: .nowhere, value: Document($0.value))
                    })
            }
        self.init(content: content, place: .nowhere)
        self.isPlain = json.string == nil
    }

    var knownPlace: Place? { self.place.known }

    /// The value at a path of keys and indexes, or the last one on the way that exists.
    package func descendant(_ path: some Sequence<String>) -> Document {
        var current = self
        for key in path {
            switch current.content {
            case .mapping(let fields):
                guard let field = fields.first(where: { $0.key == key }) else { return current }
                current = field.value
            case .sequence(let elements):
                guard let index = Int(key), elements.indices.contains(index) else { return current }
                current = elements[index]
            case .null, .scalar: return current
            }
        }
        return current
    }

    /// Where a position in a scalar's text is in the file. Nil if the text was folded or has escapes.
    func place(ofLine line: Int, column: Int) -> Place? {
        if let indent { return Place(line: self.place.line, column: self.place.column + indent + column - 1) }
        return self.margin.map { Place(line: self.place.line + line, column: $0 + column) }
    }

    /// The document as JSON. Scalars at the paths in `texts` stay strings, whatever they look like.
    func json(path: [String], texts: Set<[String]>) throws(DocumentError) -> JSONValue {
        switch self.content {
        case .null: return .null
        case .scalar(let text):
            guard !texts.contains(path), let value = self.typedScalar else { return .string(text) }
            guard value.double?.isFinite != false else {
                throw DocumentError(
                    "\(DocumentDecoder.name(of: path)) must be a finite number", at: self.knownPlace,
                    hint: "put it in quotes if it is a string")
            }
            return value
        case .sequence(let elements):
            var values: [JSONValue] = []
            for element in elements { values.append(try element.json(path: path + ["\(values.count)"], texts: texts)) }
            return .array(values)
        case .mapping(let fields):
            var members = JSONObject()
            for field in fields { members[field.key] = try field.value.json(path: path + [field.key], texts: texts) }
            return .object(members)
        }
    }

    /// A scalar with its type according to the core schema of YAML 1.2 (section 10.3.2).
    package var typedScalar: JSONValue? {
        guard case .scalar(let text) = self.content else { return nil }
        guard self.isPlain else { return .string(text) }
        switch text {
        case "true", "True", "TRUE": return .bool(true)
        case "false", "False", "FALSE": return .bool(false)
        case ".nan", ".NaN", ".NAN": return .number(.nan)
        default: break
        }
        if [".inf", ".Inf", ".INF"].contains(text.first == "-" || text.first == "+" ? text.dropFirst() : text[...]) {
            return .number(text.first == "-" ? -.infinity : .infinity)
        }
        if let value = Int(text) { return .integer(value) }
        if let number = JSONNumber(text) { return .numeral(number) }
        for (prefix, radix) in [("0x", 16), ("0o", 8)] where text.hasPrefix(prefix) {
            let digits = text.dropFirst(2)
            if digits.allSatisfy(\.isHexDigit), let value = Int(digits, radix: radix) { return .integer(value) }
        }
        // Swift would also read `nan`, `infinity` and hexadecimal fractions.
        if text.utf8.allSatisfy("0123456789+-.eE".utf8.contains), let value = Double(text) { return .number(value) }
        return .string(text)
    }
}
