public import MeshAPI
internal import MeshCore

extension Document {
    /// Decodes a value. A field that the type does not ask for is an error, or in an Astromesh file a warning.
    public func decode<Value: Decodable>(_ type: Value.Type) throws(DocumentError) -> Value {
        try DocumentDecoder(self, path: [], findings: .init(of: self)).decode(type)
    }

    /// Decodes a value, and returns JSON from which `Document(json)` decodes the same value again.
    public func compile<Value: Decodable>(_ type: Value.Type) throws(DocumentError) -> (value: Value, json: JSONValue) {
        let findings = DocumentDecoder.Findings(of: self)
        let value = try DocumentDecoder(self, path: [], findings: findings).decode(type)
        return (value, try self.json(path: [], texts: findings.texts))
    }
}

/// Decodes one node of a document, and gives every error a position.
final class DocumentDecoder: Decoder {
    /// What the decoders of one document share.
    final class Findings {
        let isLenient: Bool
        /// The paths of the scalars that were read as strings, such as `version: 1.10`.
        var texts: Set<[String]> = []
        var warnings: [String] = []
        /// See `Decoder.refuse`.
        var faults: [DocumentError] = []
        /// By the paths of the fields that name them.
        var storedSecrets: [[String]: [SecretReference]] = [:]
        private let document: Document
        lazy var secrets = NamedSecrets(in: (try? self.document.json(path: [], texts: [])) ?? .null)

        var namespace: String? { self.document.descendant(["metadata", "namespace"]).typedScalar?.string }

        init(of document: Document) {
            self.document = document
            self.isLenient = document.descendant(["apiVersion"]).typedScalar == "astromesh/v1"
        }
    }

    let document: Document
    let path: [String]
    let findings: Findings
    /// The keys that the type has asked for, in order. Nil until it asks for a keyed container.
    var knownKeys: [String]?
    /// Decoders of nested containers, whose fields are checked together with this one's.
    var nested: [DocumentDecoder] = []

    init(_ document: Document, path: [String], findings: Findings) {
        self.document = document
        self.path = path
        self.findings = findings
    }

    var codingPath: [any CodingKey] { self.path.map { FieldKey($0) } }
    var userInfo: [CodingUserInfoKey: Any] { [:] }
    var name: String { Self.name(of: self.path) }

    /// A path as messages show it: `spec.tools[0].name`.
    static func name(of path: [String]) -> String {
        guard !path.isEmpty else { return "the document" }
        return path.reduce("") { name, key in
            Int(key) != nil ? "\(name)[\(key)]" : name + (name.isEmpty ? "" : ".") + key.prefix(64)
        }
    }

    func child(_ document: Document, key: String) -> DocumentDecoder {
        DocumentDecoder(document, path: self.path + [key], findings: self.findings)
    }

    func container<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        guard case .mapping(let fields) = self.document.content else { throw self.mismatch("a mapping") }
        self.knownKeys = self.knownKeys ?? []
        return KeyedDecodingContainer(MappingContainer(decoder: self, fields: fields))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        guard case .sequence(let elements) = self.document.content else { throw self.mismatch("a list") }
        return SequenceContainer(decoder: self, elements: elements)
    }

    func singleValueContainer() -> any SingleValueDecodingContainer { self }

    private func mismatch(_ expected: String) -> DocumentError {
        DocumentError("\(self.name) must be \(expected)", at: self.document.knownPlace)
    }

    private func refuseUnknownFields() throws(DocumentError) {
        for decoder in self.nested { try decoder.refuseUnknownFields() }
        guard let keys = self.knownKeys, case .mapping(let fields) = self.document.content else { return }
        var known: Set<String> = []
        let names = keys.filter { known.insert($0).inserted }
        for field in fields where !known.contains(field.key) {
            guard self.findings.isLenient, field.key != "api_key" else { throw self.unknown(field, among: names) }
            // A near miss of an absent field is a typo, which may switch off an approval or a limit.
            let absent = names.filter { name in !fields.contains { $0.key == name } }
            if let guess = nearest(to: field.key, among: absent) {
                self.refuse("is no known field", at: [field.key], hint: "did you mean '\(guess)'?")
            } else {
                self.warn("is not supported, and is ignored", at: [field.key])
            }
        }
    }

    func unknown(_ field: Document.Field, among known: [String]) -> DocumentError {
        DocumentError(
            "\(self.name) has no field '\(field.key.prefix(64))'", at: field.place.known,
            hint: suggestion(for: field.key, among: known))
    }

    /// Nil if the type is not one that a scalar converts to directly.
    private func primitive(_ type: Any.Type) throws(DocumentError) -> Any? {
        if type == JSONValue.self { return try self.document.json(path: self.path, texts: []) }
        if type == String.self {
            guard case .scalar(let text) = self.document.content else { throw self.mismatch("a string") }
            self.findings.texts.insert(self.path)
            return text
        }
        let scalar = self.document.typedScalar
        if type == Bool.self {
            guard let value = scalar?.bool else { throw self.mismatch("true or false") }
            return value
        }
        if type == Double.self || type == Float.self {
            guard let value = scalar?.double, value.isFinite else { throw self.mismatch("a number") }
            return type == Float.self ? Float(value) as Any : value
        }
        guard let integer = type as? any FixedWidthInteger.Type else { return nil }
        guard let whole = scalar?.integer else { throw self.mismatch("a whole number") }
        guard let value = integer.init(exactly: whole) else {
            throw self.mismatch("from \(integer.min) to \(integer.max)")
        }
        return value
    }
}

extension DocumentDecoder: SingleValueDecodingContainer {
    func decodeNil() -> Bool { if case .null = self.document.content { true } else { false } }

    func decode<Value: Decodable>(_ type: Value.Type) throws(DocumentError) -> Value {
        if let primitive = try self.primitive(type), let value = primitive as? Value { return value }
        do {
            let value = try Value(from: self)
            try self.refuseUnknownFields()
            return value
        } catch var error as DocumentError {
            error.place = error.place ?? self.document.knownPlace
            throw error
        } catch let error as AgentError {
            throw DocumentError("\(self.name): \(error.message)", at: self.document.knownPlace, hint: error.hint)
        } catch DecodingError.dataCorrupted(let context) {
            if let choices = type as? any (CaseIterable & RawRepresentable).Type,
                case .scalar(let word) = self.document.content
            {
                throw DocumentError(
                    "\(self.name) has the unknown value '\(word.prefix(64))'", at: self.document.knownPlace,
                    hint: suggestion(for: word, among: Self.words(of: choices)))
            }
            let path = context.codingPath.map(\.stringValue)
            let reason = plainText(
                of: DecodingError.dataCorrupted(.init(codingPath: [], debugDescription: context.debugDescription)))
            throw DocumentError(
                "\(Self.name(of: path)): \(reason)",
                at: self.document.descendant(path.dropFirst(self.path.count)).knownPlace)
        } catch {
            throw DocumentError("\(self.name): \(plainText(of: error))", at: self.document.knownPlace)
        }
    }

    private static func words<Choice: CaseIterable & RawRepresentable>(of type: Choice.Type) -> [String] {
        type.allCases.map { "\($0.rawValue)" }
    }
}

/// A hint for an unknown word: the nearest known one, or else all of them.
func suggestion(for word: String, among known: [String]) -> String {
    nearest(to: word, among: known).map { "did you mean '\($0)'?" } ?? "known: \(known.joined(separator: ", "))"
}
