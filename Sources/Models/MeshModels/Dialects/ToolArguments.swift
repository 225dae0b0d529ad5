internal import MeshAPI
internal import MeshRuns

/// Gives the arguments of a tool call the types that the tool's schema demands.
///
/// Small models write a list or a number as a string of JSON. A strict tool gets null for an argument that is left out.
struct ToolArguments {
    private static let depthMax = 16

    let tool: ToolDescription

    /// The same text if there is nothing to convert.
    func converting(_ text: String) -> String {
        guard let given = try? JSON.decode(JSONValue.self, from: text.utf8) else { return text }
        let converted = self.convert(given, to: self.tool.parameters, depth: 0)
        return converted == given ? text : converted.json
    }

    private func convert(_ given: JSONValue, to schema: JSONValue, depth: Int) -> JSONValue {
        guard depth < Self.depthMax else { return given }
        let forms = SchemaForms(of: schema, in: self.tool.parameters)
        let value = given.string.flatMap { Self.unquoted($0, for: forms) } ?? given
        if let elements = value.array {
            let lists = forms.alternatives(of: "array")
            return .array(
                elements.enumerated().map { index, element in
                    let items = lists.map { $0["prefixItems"]?.array?.dropFirst(index).first ?? $0["items"] ?? [:] }
                    return items.isEmpty ? element : self.convert(element, to: Self.any(of: items), depth: depth + 1)
                })
        }
        guard var members = value.object else { return value }
        for (name, member) in members {
            let options = forms.alternatives(of: "object").compactMap { form -> JSONValue? in
                if let named = form["properties"]?[name] { return named }
                let others = form["patternProperties"] == nil ? form["additionalProperties"] : nil
                // A form that lists its properties can be meant only if it has this one.
                let isOther = others == false || others == nil && form["properties"] != nil
                return isOther ? nil : others ?? [:]
            }
            guard !options.isEmpty else { continue }
            let schema = Self.any(of: options)
            let isRequired = forms.all.contains { $0["required"]?.array?.contains(.string(name)) == true }
            let isLeftOut =
                member == .null && self.tool.isStrict && !isRequired
                && !SchemaForms(of: schema, in: self.tool.parameters).types.contains("null")
            members[name] = isLeftOut ? nil : self.convert(member, to: schema, depth: depth + 1)
        }
        return .object(members)
    }

    private static func any(of schemas: [JSONValue]) -> JSONValue {
        schemas.count == 1 ? schemas[0] : ["anyOf": .array(schemas)]
    }

    /// Nil if the schema takes a string, or does not take the value in this one.
    private static func unquoted(_ text: String, for forms: SchemaForms) -> JSONValue? {
        let types = forms.types
        guard !forms.isOpen, !types.contains("string"), let value = try? JSON.decode(JSONValue.self, from: text.utf8),
            value.depth <= AgentLimits.valueDepthMax
        else { return nil }
        let fits = [
            "null": value == .null, "boolean": value.bool != nil, "array": value.array != nil,
            "object": value.object != nil, "number": value.double != nil, "integer": value.integer != nil,
        ]
        return types.contains { fits[$0] == true } ? value : nil
    }
}

extension SchemaForms {
    /// The forms that may describe a value of this type, without those that only lead to others.
    fileprivate func alternatives(of type: JSONValue) -> [JSONValue] {
        self.all.filter { form in
            let isOwn = ["properties", "additionalProperties", "items", "prefixItems"].contains { form[$0] != nil }
            let leadsOn = ["anyOf", "oneOf", "allOf", "$ref", "enum", "const"].contains { form[$0] != nil }
            return form["type"].map { ($0.array ?? [$0]).contains(type) } != false && (isOwn || !leadsOn)
        }
    }
}

extension ToolDescription {
    /// The parameters as they are sent.
    var sentParameters: JSONValue { self.isStrict ? Self.closed(self.parameters) : self.parameters }

    /// Strict mode takes only objects that require all of their properties, and that allow no others.
    private static func closed(_ schema: JSONValue) -> JSONValue {
        guard var members = schema.object else { return schema }
        for keyword in ["properties", "$defs", "definitions"] {
            members[keyword] = members[keyword]?.object.map { .object($0.mapValues(Self.closed)) }
        }
        for keyword in ["anyOf", "oneOf", "allOf"] {
            members[keyword] = members[keyword]?.array.map { .array($0.map(Self.closed)) }
        }
        members["items"] = members["items"].map(Self.closed)
        guard var properties = members["properties"]?.object else { return .object(members) }
        for (name, property) in properties where members["required"]?.array?.contains(.string(name)) != true {
            guard !SchemaForms(of: property, in: schema).types.contains("null") else { continue }
            properties[name] = ["anyOf": [property, ["type": "null"]]]
        }
        members["properties"] = .object(properties)
        members["required"] = .array(properties.keys.map(JSONValue.string))
        members["additionalProperties"] = members["additionalProperties"] ?? false
        return .object(members)
    }
}
