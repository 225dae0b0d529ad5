package import MeshAPI

// Which members of a value a schema names in `properties`, as opposed to those that it merely allows.
extension JSONSchema {
    /// Those of the value itself.
    package var propertyNames: Set<String> {
        Set(self.expanding([self.json]).flatMap { $0["properties"]?.object?.keys ?? [] })
    }

    /// The names of the members, at any depth, that the schema does not name at their place.
    package func undeclaredNames(in value: JSONValue) -> Set<String> {
        var names: Set<String> = []
        func visit(_ value: JSONValue, _ given: [JSONValue]) {
            guard value.array != nil || value.object != nil else { return }
            let schemas = self.expanding(given)
            for element in value.array ?? [] { visit(element, schemas.compactMap { $0["items"] }) }
            for (name, member) in value.object ?? [:] {
                let declared = schemas.compactMap { $0["properties"]?[name] }
                if declared.isEmpty { names.insert(name) }
                visit(member, declared)
            }
        }
        visit(value, [self.json])
        return names
    }

    /// With the schemas that they refer to or combine.
    private func expanding(_ schemas: [JSONValue]) -> [JSONValue] {
        var found: [JSONValue] = []
        var pending = schemas
        var followed: Set<String> = []
        while let schema = pending.popLast() {
            found.append(schema)
            pending += ["allOf", "anyOf", "oneOf"].flatMap { schema[$0]?.array ?? [] }
            guard let reference = schema["$ref"]?.string, followed.insert(reference).inserted,
                let target = self.json.resolve(reference: reference)
            else { continue }
            pending.append(target.value)
        }
        return found
    }
}
