internal import MeshAPI
internal import MeshRuns

/// A tool's parameters in the part of JSON Schema that all providers accept. A provider that refuses one tool refuses
/// the whole request.
///
/// The result may allow more than the original, against which the arguments are still checked.
struct ShownSchema {
    private static let types = ["object", "array", "string", "number", "integer", "boolean", "null"]
    private static let unions = ["allOf", "anyOf", "oneOf"]
    /// Far below what a request may have, and an end for references that form a cycle.
    private static let depthMax = 16
    private static let referencesMax = 256

    private let root: JSONValue
    private var references = 0

    static func of(_ schema: JSONValue) -> JSONValue {
        var shown = ShownSchema(root: schema)
        var top = shown.flattened(shown.repaired(schema, depth: 0).object ?? [:], depth: 0)
        for keyword in ["enum", "const", "not"] { top[keyword] = nil }
        top["type"] = "object"
        top["properties"] = top["properties"] ?? [:]
        return .object(top)
    }

    /// Renames the parameters whose names Anthropic refuses, such as `$top`. `originals` maps the new names to the old.
    static func renaming(_ schema: JSONValue) -> (schema: JSONValue, originals: [String: String]) {
        guard var top = schema.object, let properties = top["properties"]?.object else { return (schema, [:]) }
        var renamed = JSONObject()
        var originals = [String: String]()
        var names = [String: String]()
        for (name, value) in properties {
            var new = name
            if !name.isIdentifier(bytesMax: 64, punctuation: "_.-") {
                let base = String(name.replacingCharacters(outside: "_.-").prefix(56))
                var number = 1
                new = base
                while new.isEmpty || properties[new] != nil || renamed[new] != nil {
                    number += 1
                    new = "\(base)_\(number)"
                }
                (originals[new], names[name]) = (name, new)
            }
            renamed[new] = value
        }
        top["properties"] = .object(renamed)
        top["required"] = top["required"]?.array.map { .array($0.map { names[$0.text].map(JSONValue.string) ?? $0 }) }
        return (.object(top), originals)
    }

    /// Completes arrays, and removes what is malformed or belongs to an older draft.
    private func repaired(_ schema: JSONValue, depth: Int) -> JSONValue {
        guard var members = schema.object, depth < Self.depthMax else { return [:] }
        func below(_ schema: JSONValue) -> JSONValue { self.repaired(schema, depth: depth + 1) }
        for (keyword, value) in members {
            switch keyword {
            case "$schema": members[keyword] = nil
            case "properties", "patternProperties", "$defs", "definitions":
                members[keyword] = value.object.map { .object($0.mapValues(below)) }
            case "allOf", "anyOf", "oneOf", "prefixItems":
                members[keyword] = value.array.flatMap { $0.isEmpty ? nil : .array($0.map(below)) }
            case "items": members[keyword] = below(value.array.map { ["anyOf": .array($0)] } ?? value)
            case "additionalProperties", "not": members[keyword] = value.bool == nil ? below(value) : value
            case "type" where !(value.array ?? [value]).allSatisfy { Self.types.contains($0.text) },
                "required" where value.array?.allSatisfy { $0.string != nil } != true,
                "enum" where value.array?.isEmpty != false,
                "$ref" where self.target(of: value) == nil,
                "description" where value.string == nil,
                "exclusiveMinimum" where value.double == nil, "exclusiveMaximum" where value.double == nil:
                members[keyword] = nil
            default: break
            }
        }
        if let type = members["type"], (type.array ?? [type]).contains("array") {
            members["items"] = members["items"] ?? [:]
        }
        return .object(members)
    }

    /// One object in place of a reference or a union: it has all their properties, and requires those that all require.
    private mutating func flattened(_ schema: JSONObject, depth: Int) -> JSONObject {
        var top = schema
        var groups = Self.unions.compactMap { keyword in
            top.removeValue(forKey: keyword)?.array.map { (needsAll: keyword == "allOf", forms: $0) }
        }
        if let target = top.removeValue(forKey: "$ref").flatMap(self.target), self.references < Self.referencesMax {
            self.references += 1
            groups.append((true, [self.repaired(target, depth: 0)]))
        }
        guard !groups.isEmpty, depth < Self.depthMax else { return top }
        var properties = top["properties"]?.object ?? [:]
        var required = top["required"]?.array ?? []
        for group in groups {
            let forms = group.forms.map { self.flattened($0.object ?? [:], depth: depth + 1) }
            for (name, value) in forms.flatMap({ $0["properties"]?.object ?? [:] }) {
                guard let known = properties[name] else {
                    properties[name] = value
                    continue
                }
                let options = (known.object?.count == 1 ? known["anyOf"]?.array : nil) ?? [known]
                if !group.needsAll, top["properties"]?[name] == nil, !options.contains(value) {
                    properties[name] = ["anyOf": .array(options + [value])]
                }
            }
            let lists = forms.map { $0["required"]?.array ?? [] }
            for name in lists.joined() where !required.contains(name) {
                if group.needsAll || lists.allSatisfy({ $0.contains(name) }) { required.append(name) }
            }
            let choices = lists.map { $0.map(\.text).joined(separator: " and ") }
            if !group.needsAll, Set(choices).count > 1, !choices.contains("") {
                let note = "Give \(choices.joined(separator: ", or "))."
                top["description"] = .string((top["description"].map { $0.text + " " } ?? "") + note)
            }
        }
        top["properties"] = .object(properties)
        top["required"] = required.isEmpty ? nil : .array(required)
        return top
    }

    /// What a local reference points to.
    private func target(of reference: JSONValue) -> JSONValue? {
        guard let pointer = reference.string, pointer.hasPrefix("#") else { return nil }
        return pointer.dropFirst().split(separator: "/").reduce(Optional(self.root)) { value, part in
            let key = String(part.replacing("~1", with: "/").replacing("~0", with: "~"))
            guard let list = value?.array else { return value?[key] }
            return Int(key).flatMap { list.indices.contains($0) ? list[$0] : nil }
        }
    }
}

extension String {
    /// With `_` in place of everything but ASCII letters, digits and `punctuation`.
    func replacingCharacters(outside punctuation: String) -> String {
        String(self.map { $0.isASCII && ($0.isLetter || $0.isNumber || punctuation.contains($0)) ? $0 : "_" })
    }
}
