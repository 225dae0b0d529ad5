internal import MeshAPI
internal import MeshCore

/// Finds the first mistake in a schema.
struct SchemaChecker {
    struct Mistake: Error {
        var path: [String]
        var predicate: String
        var hint = ""
    }

    private enum Shape {
        case schema, schemaList, schemaMap, patternMap, type, reference, pattern
        case number, positive, count, flag, list, names, nameMap, anything, unsupported
    }

    private static let types = ["object", "array", "string", "integer", "number", "boolean", "null"]
    private static let shapes: [String: Shape] = {
        let keywords: [Shape: [String]] = [
            .schema: ["items", "additionalProperties", "propertyNames", "contains", "not", "if", "then", "else"],
            .schemaList: ["allOf", "anyOf", "oneOf", "prefixItems"],
            .schemaMap: ["properties", "$defs", "definitions"], .patternMap: ["patternProperties"],
            .type: ["type"], .reference: ["$ref"], .pattern: ["pattern"], .positive: ["multipleOf"],
            .number: ["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"],
            .count: ["minLength", "maxLength", "minItems", "maxItems", "minProperties", "maxProperties"],
            .flag: ["uniqueItems", "nullable"], .list: ["enum"], .names: ["required"], .nameMap: ["dependentRequired"],
            .anything: ["const", "title", "description", "default", "example", "examples", "format", "$id", "id"],
            .unsupported: [
                "unevaluatedProperties", "unevaluatedItems", "dependentSchemas", "dependencies", "additionalItems",
                "minContains", "maxContains", "$dynamicRef", "$recursiveRef",
            ],
        ]
        return Dictionary(uniqueKeysWithValues: keywords.flatMap { shape, names in names.map { ($0, shape) } })
    }()
    /// The annotations of the standard and of OpenAPI whose near misses are not looked for.
    private static let annotations: Set = [
        "$schema", "$comment", "$anchor", "$dynamicAnchor", "deprecated", "readOnly", "writeOnly", "contentEncoding",
        "contentMediaType", "contentSchema", "discriminator", "externalDocs", "xml",
    ]
    private static let usualNames = [
        "min": "minimum, minLength or minItems", "max": "maximum, maxLength or maxItems", "regex": "pattern",
    ]
    private static let referencesMax = 256

    let root: JSONValue
    /// What has no effect, but leaves the schema usable.
    private(set) var ignored: [Mistake] = []
    private var references: Set<String> = []
    private var depth = 0

    init(root: JSONValue) { self.root = root }

    mutating func check(_ schema: JSONValue, at path: [String]) throws(Mistake) {
        if schema.bool != nil { return }
        guard let members = schema.object else {
            throw Mistake(
                path: path, predicate: "must be a schema", hint: "a schema is a mapping such as {type: string}")
        }
        self.depth += 1
        defer { self.depth -= 1 }
        guard self.depth <= SchemaValidator.depthMax else {
            throw Mistake(path: path, predicate: "is nested too deeply")
        }
        for (keyword, value) in members.sorted(by: { $0.key < $1.key }) {
            if let shape = Self.shapes[keyword] {
                try self.check(value, as: shape, at: path + [keyword])
            } else if !keyword.hasPrefix("x-"), let guess = nearest(to: keyword, among: Array(Self.shapes.keys)) {
                throw Mistake(path: path + [keyword], predicate: "is not a keyword", hint: "did you mean '\(guess)'?")
            } else if !keyword.hasPrefix("x-"), !Self.annotations.contains(keyword) {
                let hint = Self.usualNames[keyword].map { "write \($0)" } ?? "remove it, or begin an annotation with x-"
                self.ignored.append(Mistake(path: path + [keyword], predicate: "is not a keyword", hint: hint))
            } else if keyword == "$schema", !value.text.includes("json-schema.org/") {
                self.ignored.append(
                    Mistake(path: path + [keyword], predicate: "is an unknown dialect", hint: "remove it"))
            }
        }
    }

    private mutating func check(_ value: JSONValue, as shape: Shape, at path: [String]) throws(Mistake) {
        func require(_ condition: Bool, _ expected: String) throws(Mistake) {
            if !condition { throw Mistake(path: path, predicate: "must be \(expected)") }
        }
        func isNames(_ value: JSONValue) -> Bool { value.array?.allSatisfy { $0.string != nil } == true }
        switch shape {
        case .schema: try self.check(value, at: path)
        case .schemaList:
            try require(value.array?.isEmpty == false, "a list of schemas")
            for (index, schema) in (value.array ?? []).enumerated() { try self.check(schema, at: path + ["\(index)"]) }
        case .schemaMap, .patternMap:
            try require(value.object != nil, "a mapping of schemas")
            for (name, schema) in (value.object ?? [:]).sorted(by: { $0.key < $1.key }) {
                if shape == .patternMap { try self.check(.string(name), as: .pattern, at: path + [name]) }
                try self.check(schema, at: path + [name])
            }
        case .type:
            try require(value != [], "a type or a list of types")
            for type in value.array ?? [value] where !Self.types.contains(type.string ?? "") {
                throw Mistake(
                    path: path, predicate: "has the unknown value '\(type.text.prefix(64))'",
                    hint: type == .null ? "write \"null\" in quotes" : suggestion(for: type.text, among: Self.types))
            }
        case .reference: try self.check(reference: value.string ?? "", at: path)
        case .pattern: try require(value.string.flatMap(SchemaPattern.regex) != nil, "a valid regular expression")
        case .number: try require(value.double != nil, "a number")
        case .positive: try require(value.double ?? 0 > 0, "a number above 0")
        case .count: try require(value.normalized.integer ?? -1 >= 0, "a whole number, at least 0")
        case .flag: try require(value.bool != nil, "true or false")
        case .list: try require(value.array?.isEmpty == false, "a list of values")
        case .names: try require(isNames(value), "a list of property names")
        case .nameMap: try require(value.object?.values.allSatisfy(isNames) == true, "a mapping of lists of names")
        case .anything: break
        case .unsupported: throw Mistake(path: path, predicate: "is not supported in this version", hint: "remove it")
        }
    }

    private mutating func check(reference: String, at path: [String]) throws(Mistake) {
        guard let target = self.root.resolve(reference: reference) else {
            throw Mistake(
                path: path, predicate: "does not point into this schema",
                hint: "only local references such as '#/$defs/address' are supported")
        }
        guard self.references.insert(reference).inserted else { return }
        guard self.references.count <= Self.referencesMax else {
            throw Mistake(path: path, predicate: "exceeds the limit of \(Self.referencesMax) different references")
        }
        var (chain, next): (Set<String>, String?) = ([], reference)
        while let current = next {
            guard chain.insert(current).inserted else { throw Mistake(path: path, predicate: "refers to itself") }
            next = self.root.resolve(reference: current)?.value["$ref"]?.string
        }
        try self.check(target.value, at: target.path)
    }
}
