package import MeshAPI

/// What a JSON Schema allows at one place, seen through its alternatives and references.
package struct SchemaForms {
    private static let depthMax = 4

    /// The schema, its alternatives and what they refer to.
    package let all: [JSONValue]

    package init(of schema: JSONValue, in root: JSONValue) {
        self.all = Self.forms(of: schema, in: root, depth: Self.depthMax)
    }

    /// Empty if the schema names none.
    package var types: Set<String> {
        Set(
            self.all.flatMap { form -> [String] in
                if let type = form["type"] { return (type.array ?? [type]).map(\.text) }
                return (form["enum"]?.array ?? []).map {
                    $0.double != nil ? "number" : $0.bool != nil ? "boolean" : $0 == .null ? "null" : "string"
                }
            })
    }

    /// Whether some alternative says nothing about the type, so that `types` is not all that it allows.
    package var isOpen: Bool {
        self.all.contains { form in ["type", "enum", "anyOf", "oneOf", "allOf", "$ref"].allSatisfy { form[$0] == nil } }
    }

    private static func forms(of schema: JSONValue, in root: JSONValue, depth: Int) -> [JSONValue] {
        var inner = ["anyOf", "oneOf", "allOf"].flatMap { schema[$0]?.array ?? [] }
        if let path = schema["$ref"]?.string {
            inner.append(path.split(separator: "/").dropFirst().reduce(root) { $0[String($1)] ?? [:] })
        }
        return [schema] + (depth == 0 ? [] : inner.flatMap { Self.forms(of: $0, in: root, depth: depth - 1) })
    }
}
