internal import MeshAPI

/// How the fields of a state or a row differ between two schemas. Each finding is the path of the first such field.
struct StateSchemaChange {
    /// One place of a state, in both schemas.
    private struct Pair: Hashable {
        var old: Place
        var new: Place
        var isInList: Bool
    }

    /// Recursive unions can have very many places. The nearest ones are compared first.
    private static let placesMax = 2_000

    /// A key that the old code reads, and the new code does not.
    private(set) var dropped: String?
    /// A field that only the new code writes.
    private(set) var added: String?
    /// A field that the new code requires of a row or of a list's elements, and that the stored ones lack.
    private(set) var required: String?

    /// - Parameter isRow: like an element of a list, a row has no initial value that supplies a missing field.
    init(from old: JSONValue, to new: JSONValue, isRow: Bool = false) {
        let (oldReferences, newReferences) = (References(root: old), References(root: new))
        var queue = [(path: "", old: [old], new: [new], isInList: isRow)][...]
        var compared: Set<Pair> = []
        while compared.count < Self.placesMax, let next = queue.popFirst() {
            let (before, after) = (oldReferences.place(of: next.old), newReferences.place(of: next.new))
            guard !next.old.isEmpty, compared.insert(Pair(old: before, new: after, isInList: next.isInList)).inserted
            else { continue }
            let prefix = next.path.isEmpty ? "" : next.path + "."
            self.compare(before, with: after, below: prefix, isInList: next.isInList)
            for name in before.fields {
                queue.append((prefix + name, before.declared(name), after.readers(of: name), next.isInList))
            }
            queue.append((prefix + "*", before.values, after.readersOfValues, next.isInList))
            queue.append((next.path + "[]", before.elements, after.readersOfElements, true))
        }
    }

    private mutating func compare(_ before: Place, with after: Place, below prefix: String, isInList: Bool) {
        let fields = before.fields
        // An actor that has been idle since a field was renamed still has the key of its alias.
        if self.dropped == nil, let name = (fields + before.aliases).first(where: { after.readers(of: $0).isEmpty }) {
            self.dropped = prefix + name
        }
        guard before.hasRecord else { return }
        if self.added == nil, let name = after.fields.first(where: { !fields.contains($0) }) {
            self.added = prefix + name
        }
        // The schema of code that sees the raw value may not list all that it has stored.
        if self.required == nil, isInList, !before.readsAll, let name = after.requirement(beyond: fields) {
            self.required = prefix + name
        }
    }
}

/// Resolves the references and unions of one schema.
private struct References {
    let root: JSONValue

    func place(of schemas: [JSONValue]) -> Place {
        var (place, open, seen) = (Place(), schemas[...], Set<JSONValue>())
        while let schema = open.popFirst() {
            guard seen.insert(schema).inserted else { continue }
            var parts = ["anyOf", "oneOf", "allOf"].flatMap { schema[$0]?.array ?? [] }
            if let reference = schema["$ref"]?.string { parts.append(self.target(of: reference)) }
            open += parts
            if parts.isEmpty || schema["properties"] != nil { place.shapes.append(schema) }
            if schema["x-reads"]?.bool == true { place.readsAll = true }
            place.aliases += (schema["x-reads"]?.array ?? []).compactMap(\.string)
        }
        return place
    }

    /// A reference that leads nowhere stands for any value.
    private func target(of reference: String) -> JSONValue {
        var target: JSONValue? = reference.hasPrefix("#") ? self.root : nil
        for name in reference.split(separator: "/").dropFirst() { target = target?[String(name)] }
        return target ?? Place.anything
    }
}

/// What a schema allows at one place of a state.
private struct Place: Hashable {
    static let anything: JSONValue = [:]

    /// The alternatives, without references and unions.
    var shapes: [JSONValue] = []
    /// Further keys that the code reads.
    var aliases: [String] = []
    /// The code sees the raw value.
    var readsAll = false

    var hasRecord: Bool { self.shapes.contains { $0["properties"] != nil } }
    var fields: [String] { self.shapes.flatMap { $0["properties"]?.object?.keys ?? [] } }
    /// The schemas of a dictionary's values.
    var values: [JSONValue] { self.shapes.flatMap(Self.values(of:)) }
    var elements: [JSONValue] { self.shapes.flatMap(Self.elements(of:)) }

    func declared(_ name: String) -> [JSONValue] { self.shapes.compactMap { $0["properties"]?[name] } }

    /// The schemas by which the code reads a key. It is empty if the code ignores the key.
    func readers(of name: String) -> [JSONValue] {
        guard !self.readsAll else { return [Self.anything] }
        let readers = self.shapes.flatMap { shape in shape["properties"]?[name].map { [$0] } ?? Self.others(of: shape) }
        return readers.isEmpty && self.aliases.contains(name) ? [Self.anything] : readers
    }

    var readersOfValues: [JSONValue] {
        self.readsAll ? [Self.anything] : self.shapes.flatMap(Self.others(of:)) + self.fields.flatMap(self.declared)
    }

    var readersOfElements: [JSONValue] {
        guard !self.readsAll else { return [Self.anything] }
        return self.shapes.filter { Self.allows("array", $0) }.flatMap { shape -> [JSONValue] in
            let elements = Self.elements(of: shape)
            return elements.isEmpty ? [Self.anything] : elements
        }
    }

    /// A required field that keeps an object with these fields from loading. Nil if one alternative takes the object.
    func requirement(beyond fields: [String]) -> String? {
        guard !self.readsAll, self.aliases.isEmpty else { return nil }
        let lacking = self.shapes.filter { Self.allows("object", $0) }.map { shape -> String? in
            let names = (shape["required"]?.array ?? []).compactMap(\.string)
            return names.first { !fields.contains($0) && shape["properties"]?[$0]?["default"] == nil }
        }
        return lacking.contains(nil) ? nil : lacking.compactMap(\.self).first
    }

    private static func values(of shape: JSONValue) -> [JSONValue] {
        let patterned = shape["patternProperties"]?.object?.values ?? []
        guard let further = shape["additionalProperties"], further.bool != false else { return patterned }
        return patterned + [further]
    }

    private static func elements(of shape: JSONValue) -> [JSONValue] {
        let listed = ["prefixItems", "items"].compactMap { shape[$0] }
        return listed.flatMap { $0.array ?? [$0] }.filter { $0.bool != false }
    }

    /// The schemas by which a shape reads the keys that it does not declare.
    private static func others(of shape: JSONValue) -> [JSONValue] {
        let values = self.values(of: shape)
        let isOpen = shape["properties"] == nil && shape["additionalProperties"] == nil && self.allows("object", shape)
        return values.isEmpty && isOpen ? [self.anything] : values
    }

    private static func allows(_ type: String, _ shape: JSONValue) -> Bool {
        guard let named = shape["type"] else { return shape["const"] == nil && shape["enum"] == nil }
        return (named.array ?? [named]).contains(.string(type))
    }
}
