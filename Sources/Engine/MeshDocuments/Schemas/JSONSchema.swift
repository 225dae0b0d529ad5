public import MeshAPI

/// A JSON Schema that is known to be well-formed: the validation keywords of draft 2020-12, with local `$ref`.
public struct JSONSchema: Hashable, Sendable {
    public let json: JSONValue

    public init(_ json: JSONValue) throws(DocumentError) {
        self = try Document(json).decode(JSONSchema.self)
    }

    /// The keywords that have no effect. A schema that a person has just written is refused for them.
    package var faults: [DocumentError] { Document(self.json).faults(decoding: JSONSchema.self) }

    /// `path` maps a path in the schema to the path at which it was written.
    fileprivate init(_ json: JSONValue, from decoder: any Decoder, path: ([String]) -> [String] = { $0 }) throws {
        var checker = SchemaChecker(root: json)
        do { try checker.check(json, at: []) } catch {
            throw decoder.error(error.predicate, at: path(error.path), hint: error.hint)
        }
        for mistake in checker.ignored { decoder.refuse(mistake.predicate, at: path(mistake.path), hint: mistake.hint) }
        self.json = json
    }

    /// What is wrong with a value, each as a JSON pointer, a sentence and the keyword. Empty if the value is valid.
    public func violations(in value: JSONValue) -> [String] {
        var validator = SchemaValidator(root: self.json)
        return validator.violations(in: value)
    }
}

extension JSONSchema: Decodable {
    public init(from decoder: any Decoder) throws {
        try self.init(decoder.singleValueContainer().decode(JSONValue.self), from: decoder)
    }

    /// A schema, or a mapping from property names to their schemas, which stands for an object.
    public struct Shorthand: Decodable, Sendable {
        public var schema: JSONSchema

        public init(from decoder: any Decoder) throws {
            let json = try decoder.singleValueContainer().decode(JSONValue.self)
            guard var properties = json.object, !Self.isSchema(json) else {
                var members = json.object
                // Some providers refuse an object schema without `properties`.
                if json["type"] == "object", json["properties"] == nil { members?["properties"] = [:] }
                self.schema = try JSONSchema(members.map(JSONValue.object) ?? json, from: decoder)
                return
            }
            if Self.isAmbiguous(properties) {
                decoder.refuse(
                    "may be a schema or a mapping of properties",
                    hint: "add 'type' to a schema, or 'required: true' or 'required: false' to a property")
            }
            var required: [String] = []
            for (name, property) in properties {
                guard var members = property.object, let flag = members.removeValue(forKey: "required")?.bool else {
                    continue
                }
                properties[name] = .object(members)
                if flag { required.append(name) }
            }
            var schema: [String: JSONValue] = ["type": "object", "properties": .object(properties)]
            if !required.isEmpty { schema["required"] = .array(required.sorted().map(JSONValue.string)) }
            self.schema = try JSONSchema(.object(schema), from: decoder) { Array($0.dropFirst()) }
        }

        /// All names are keywords too. A list that is called `items` is taken for a property.
        private static func isAmbiguous(_ properties: JSONObject) -> Bool {
            let keywords = [
                "items", "contains", "not", "if", "then", "else", "const", "additionalProperties", "patternProperties",
                "propertyNames", "dependentRequired", "$defs",
            ]
            return !properties.isEmpty && properties["items"]?["type"] != "array"
                && properties.allSatisfy { keywords.contains($0.key) && $0.value["required"]?.bool == nil }
        }

        /// In the shorthand every value is a mapping, so a property may be called `type` or `properties`.
        private static func isSchema(_ json: JSONValue) -> Bool {
            let keywords = ["type", "$ref", "$schema", "enum", "const", "anyOf", "oneOf", "allOf", "required"]
            return keywords.contains { json[$0] != nil && json[$0]?.object == nil }
                || json["properties"]?.object?.values.allSatisfy { $0.object != nil } == true
        }
    }
}

extension JSONValue {
    /// The keys of a local reference such as `#/$defs/address`, and the value there.
    func resolve(reference: String) -> (path: [String], value: JSONValue)? {
        guard reference == "#" || reference.hasPrefix("#/") else { return nil }
        let path = reference.split(separator: "/", omittingEmptySubsequences: false).dropFirst().map {
            String($0).replacing("~1", with: "/").replacing("~0", with: "~")
        }
        var value = self
        for key in path {
            let element = Int(key).flatMap { $0 < 0 ? nil : value.array?.dropFirst($0).first }
            guard let next = value[key] ?? element else { return nil }
            value = next
        }
        return (path, value)
    }

    /// The value with whole numbers as integers, so that `1.0` equals `1`.
    var normalized: JSONValue {
        switch self {
        case .number(let value): Int(exactly: value).map(JSONValue.integer) ?? self
        case .numeral: self.integer.map(JSONValue.integer) ?? self
        case .array(let elements): .array(elements.map(\.normalized))
        case .object(let members): .object(members.mapValues(\.normalized))
        default: self
        }
    }

    /// Compares numbers, also integers that have the same nearest `Double`.
    func isBelow(_ other: JSONValue) -> Bool {
        func digits(_ value: JSONValue) -> String? {
            value.typeName == "integer" ? value.json : value.double.flatMap(Int128.init(exactly:))?.description
        }
        let (own, others) = (self.double ?? 0, other.double ?? 0)
        guard own == others, own != 0, let first = digits(self), let second = digits(other) else { return own < others }
        return own > 0 ? (first.count, first) < (second.count, second) : (second.count, second) < (first.count, first)
    }

    /// The name that JSON Schema has for the value's type.
    var typeName: String {
        switch self {
        case .null: "null"
        case .bool: "boolean"
        case .integer: "integer"
        case .number: "number"
        case .numeral(let number): number.isDigits ? "integer" : "number"
        case .string: "string"
        case .array: "array"
        case .object: "object"
        }
    }

    func value(at path: some Sequence<YAMLEdit.Step>) -> JSONValue? {
        path.reduce(self as JSONValue?) { value, step in
            switch step {
            case .key(let key): value?[key]
            case .index(let index): value?.array.flatMap { $0.indices.contains(index) ? $0[index] : nil }
            }
        }
    }
}
