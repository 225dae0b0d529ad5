package import MeshAPI

/// Reads the fields of a mapping by name, for an `init(from:)` that has defaults and checks.
///
/// A field without a value counts as absent. Errors point at the field's value.
public struct FieldReader {
    private let decoder: any Decoder
    private let container: KeyedDecodingContainer<FieldKey>

    public init(_ decoder: any Decoder) throws {
        self.decoder = decoder
        self.container = try decoder.container(keyedBy: FieldKey.self)
    }

    public func has(_ key: String) throws -> Bool {
        try self.container.contains(FieldKey(key)) && !self.container.decodeNil(forKey: FieldKey(key))
    }

    /// Like `has`, also for a field without a value.
    package func lists(_ key: String) -> Bool { self.container.allKeys.contains { $0.stringValue == key } }

    /// Like `has`, but the field stays an unknown one unless something else reads it.
    package func states(_ path: String...) -> Bool {
        var document = (self.decoder as? DocumentDecoder)?.document
        for key in path {
            guard case .mapping(let fields)? = document?.content else { return false }
            document = fields.first { $0.key == key }?.value
        }
        if case .null? = document?.content { return false }
        return document != nil
    }

    public func required<Value: Decodable>(_ key: String, as type: Value.Type = Value.self) throws -> Value {
        try self.container.decode(type, forKey: FieldKey(key))
    }

    public func optional<Value: Decodable>(_ key: String, as type: Value.Type = Value.self) throws -> Value? {
        try self.has(key) ? self.required(key, as: type) : nil
    }

    /// The fields of a nested mapping.
    public func section(_ key: String) throws -> FieldReader? {
        try self.has(key) ? self.requiredSection(key) : nil
    }

    public func requiredSection(_ key: String) throws -> FieldReader {
        try FieldReader(self.container.superDecoder(forKey: FieldKey(key)))
    }

    /// What the whole document names as secrets.
    package var secretsOfDocument: NamedSecrets {
        (self.decoder as? DocumentDecoder)?.findings.secrets ?? NamedSecrets()
    }

    package var isLenient: Bool { self.decoder.isLenient }

    package var namespaceOfDocument: String? { (self.decoder as? DocumentDecoder)?.findings.namespace }

    /// A stored secret that the field names. It is one of the document's namespace, and `apply` checks it.
    package func secret(named name: String, in key: String, sentTo destinations: [String]) -> SecretReference {
        let reference = SecretReference(name: name, namespace: self.namespaceOfDocument, destinations: destinations)
        if let decoder = self.decoder as? DocumentDecoder {
            decoder.findings.storedSecrets[decoder.path + [key], default: []].append(reference)
        }
        return reference
    }

    /// Nil unless the field is `${secret:NAME}`.
    package func secret(_ key: String, sentTo destinations: [String]) throws -> SecretReference? {
        let name = try self.optional(key, as: JSONValue.self)?.string.flatMap(SecretReference.name(in:))
        return name.map { self.secret(named: $0, in: key, sentTo: destinations) }
    }

    /// The field `inherit` of something that starts a program.
    package func inheritance() throws -> Inheritance? {
        guard let names = try self.optional("inherit", as: [String].self) else { return nil }
        guard let inheritance = Inheritance(only: names) else { throw self.error("inherit", Inheritance.expectation) }
        return inheritance
    }

    public func integer(_ key: String, in range: ClosedRange<Int>) throws -> Int? {
        guard let value = try self.optional(key, as: Int.self) else { return nil }
        guard range.contains(value) else {
            throw self.error(key, "must be from \(range.lowerBound) to \(range.upperBound)")
        }
        return value
    }

    /// A number of seconds, or a duration with its unit such as `500ms`.
    public func duration(_ key: String, in range: ClosedRange<Duration>) throws -> Duration? {
        guard let json = try self.optional(key, as: JSONValue.self) else { return nil }
        let value: Duration? =
            if let seconds = json.double {
                abs(seconds) < 1e12 ? .seconds(seconds) : nil
            } else {
                try? Duration(parsing: json.text)
            }
        guard let value, range.contains(value) else {
            throw self.error(
                key, "must be from \(range.lowerBound) to \(range.upperBound)",
                hint: "write a number of seconds, or a duration such as 500ms or 2m")
        }
        return value
    }

    /// One of the `known` words. The `unsupported` ones are recognized, and refused as such.
    public func choice(_ key: String, among known: [String], unsupported: [String] = []) throws -> String? {
        try self.has(key) ? self.requiredChoice(key, among: known, unsupported: unsupported) : nil
    }

    public func requiredChoice(_ key: String, among known: [String], unsupported: [String] = []) throws -> String {
        let word = try self.required(key, as: String.self)
        if known.contains(word) { return word }
        guard unsupported.contains(word) else {
            throw self.unsupported(
                key, "has the unknown value '\(word.prefix(64))'", hint: suggestion(for: word, among: known))
        }
        throw self.unsupported(
            key, "'\(word)' is not supported in this version", hint: "supported: \(known.joined(separator: ", "))")
    }

    /// Refuses fields whose behavior does not exist, unless they ask for nothing: they are empty or false.
    public func refuseUnsupported(_ keys: String...) throws {
        if let error = try self.unsupportedFields(keys).first { throw error }
    }

    /// Like `refuseUnsupported`, for fields that a run can do without: in an Astromesh file they are only a warning.
    public func ignoreUnsupported(_ keys: String...) throws {
        for key in keys {
            guard let error = try self.unsupportedFields([key]).first else { continue }
            guard self.decoder.isLenient else { throw error }
            self.warn(key, "is not supported, and is ignored")
        }
    }

    /// Reads a field that a stored Astromesh file may have in any form. It must load, so there an error is a warning.
    /// If the field `isLimit` on what an agent does or who may use it, `apply` refuses the error all the same.
    package func newer<Value>(_ key: String, isLimit: Bool = false, _ read: () throws -> Value?) throws -> Value? {
        do { return try read() } catch let error as DocumentError where self.decoder.isLenient {
            if isLimit {
                let hint = error.hint.isEmpty ? "correct it" : error.hint
                self.refuse(key, "cannot take effect: \(error.message)", hint: hint)
            } else {
                self.warn(key, "is ignored: \(error.message)")
            }
            return nil
        }
    }

    private func unsupportedFields(_ keys: [String]) throws -> [DocumentError] {
        func isEmpty(_ value: JSONValue) -> Bool {
            value.object?.values.allSatisfy(isEmpty) ?? [.null, false, [], ""].contains(value)
        }
        // Absent fields are not asked for, so that they are not suggested.
        let present = Set(self.container.allKeys.map(\.stringValue))
        return try keys.filter { try present.contains($0) && !isEmpty(self.required($0)) }.map { key in
            var error = self.unsupported(key, "is not supported in this version", hint: "remove it")
            if case .mapping(let fields) = (self.decoder as? DocumentDecoder)?.document.content {
                error.place = fields.first { $0.key == key }?.place.known
            }
            return error
        }
    }

    /// Adds a warning for `meshnode apply`. Its text is the field's path followed by `predicate`.
    public func warn(_ key: String, _ predicate: String) { self.decoder.warn(predicate, at: [key]) }

    /// Notes that the field cannot take effect; see `Decoder.refuse`.
    package func refuse(_ key: String, _ predicate: String, hint: String) {
        self.decoder.refuse(predicate, at: [key], hint: hint)
    }

    /// Like `error`, for something that this version lacks. See `Tolerated`.
    public func unsupported(_ key: String, _ predicate: String, hint: String = "") -> DocumentError {
        var error = self.error(key, predicate, hint: hint)
        error.isUnsupported = true
        return error
    }

    /// The position of a field's value, if the decoder knows positions.
    public func place(of key: String) -> Document.Place? { self.decoder.place(at: [key]) }

    /// An error whose message is the field's path followed by `predicate`.
    public func error(_ key: String, _ predicate: String, hint: String = "") -> DocumentError {
        self.decoder.error(predicate, at: [key], hint: hint)
    }
}

extension Decoder {
    /// The position of this value or of one below it, if the decoder knows positions.
    public func place(at path: [String] = []) -> Document.Place? {
        (self as? DocumentDecoder)?.document.descendant(path).knownPlace
    }

    /// An error about this value or one below it. The message is the value's path followed by `predicate`.
    public func error(_ predicate: String, at path: [String] = [], hint: String = "") -> DocumentError {
        let name = DocumentDecoder.name(of: self.codingPath.map(\.stringValue) + path)
        return DocumentError("\(name) \(predicate)", at: self.place(at: path), hint: hint)
    }
}
