internal import MeshAPI

/// A part of a well-formed schema, with what one validation has read of it so far.
///
/// All items of a list have the same schema, so its keywords are looked up once and not for each item.
final class SchemaNode {
    /// The groups of keywords that most schemas lack.
    struct Groups: OptionSet {
        let rawValue: UInt8

        static let equality = Groups(rawValue: 1 << 0)
        static let number = Groups(rawValue: 1 << 1)
        static let string = Groups(rawValue: 1 << 2)
        static let array = Groups(rawValue: 1 << 3)
        static let object = Groups(rawValue: 1 << 4)
        static let combination = Groups(rawValue: 1 << 5)
    }

    private static let groupOfKeyword: [String: Groups] = {
        let keywords: [(Groups, [String])] = [
            (.equality, ["enum", "const"]),
            (.number, ["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"]),
            (.string, ["minLength", "maxLength", "pattern"]),
            (.array, ["minItems", "maxItems", "prefixItems", "uniqueItems", "contains"]),
            (.object, ["minProperties", "maxProperties", "patternProperties", "propertyNames", "dependentRequired"]),
            (.combination, ["allOf", "anyOf", "oneOf", "not", "if"]),
        ]
        return Dictionary(uniqueKeysWithValues: keywords.flatMap { group, names in names.map { ($0, group) } })
    }()

    let json: JSONValue
    /// The keys are strings. `String` takes canonically equivalent texts for equal, and `JSONValue` does not.
    private var members: [JSONValue: SchemaNode] = [:]
    private var targets: [JSONValue: SchemaNode] = [:]

    private(set) lazy var groups: Groups =
        self.json.object?.reduce([]) { $0.union(Self.groupOfKeyword[$1.key] ?? []) } ?? []
    private(set) lazy var types = self.json["type"].map { ($0.array ?? [$0]).map(\.text) }
    private(set) lazy var reference = self.json["$ref"]?.string
    private(set) lazy var required = self.json["required"]?.array?.map(\.text) ?? []
    private(set) lazy var items = self["items"]
    private(set) lazy var properties = self["properties"]
    private(set) lazy var additionalProperties = self["additionalProperties"]
    private(set) lazy var elements = self.json.array?.map(SchemaNode.init) ?? []

    init(_ json: JSONValue) { self.json = json }

    subscript(name: String) -> SchemaNode? {
        if let member = self.members[.string(name)] { return member }
        guard let member = self.json[name].map(SchemaNode.init) else { return nil }
        self.members[.string(name)] = member
        return member
    }

    /// The schema that a local reference names, if this is the root. Only the root holds it, so there is no cycle.
    func target(of reference: String) -> SchemaNode? {
        if let target = self.targets[.string(reference)] { return target }
        guard let json = self.json.resolve(reference: reference)?.value else { return nil }
        let target = SchemaNode(json)
        self.targets[.string(reference)] = target
        return target
    }
}
