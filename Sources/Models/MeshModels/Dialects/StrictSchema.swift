internal import MeshAPI
internal import MeshRuns

/// Fits a tool's parameters to the part of JSON Schema that a provider's strict mode takes.
///
/// A constraint that the provider refuses moves into the description. The arguments are still checked against the original.
struct StrictSchema {
    /// What one provider's strict mode takes.
    struct Rules {
        /// Source: platform.claude.com/docs/en/build-with-claude/structured-outputs/schema-rules.
        static let anthropic = Self(
            refused: [
                "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf", "minLength", "maxLength",
                "maxItems",
            ],
            furtherFormats: ["uri"], minItemsMax: 1, takesRecursion: false, takesDescribedReferences: true)
        /// Source: developers.openai.com/api/docs/guides/structured-outputs.
        static let openAI = Self(
            refused: [], furtherFormats: [], minItemsMax: .max, takesRecursion: true, takesDescribedReferences: false)

        let refused: Set<String>
        let furtherFormats: Set<String>
        let minItemsMax: Int
        let takesRecursion: Bool
        let takesDescribedReferences: Bool
    }

    /// Strict mode cannot describe the values of the schema, because it has this.
    struct Obstacle: Error { let feature: String }

    private static let refusedByAll: Set = [
        "not", "if", "then", "else", "dependentRequired", "uniqueItems", "contains", "propertyNames", "minProperties",
        "maxProperties",
    ]
    private static let formats: Set = [
        "date-time", "time", "date", "duration", "email", "hostname", "ipv4", "ipv6", "uuid",
    ]
    /// Lookarounds, word boundaries and back references, which a grammar cannot have.
    private static let refusedInPatterns = ["(?=", "(?!", "(?<", #"\b"#, #"\B"#, #"\k"#] + (1...9).map { "\\\($0)" }
    private static let unions = ["anyOf", "oneOf", "allOf"]

    let rules: Rules
    let root: JSONValue

    func fitted() throws(Obstacle) -> JSONValue {
        var top = self.root.object ?? [:]
        top["type"] = top["type"] ?? "object"
        if top["$ref"] == nil { top["properties"] = top["properties"] ?? [:] }
        let fitted = try self.fit(.object(top))
        guard fitted["properties"] != nil else { throw Obstacle(feature: "a reference in place of its properties") }
        guard self.rules.takesRecursion || !self.isRecursive else { throw Obstacle(feature: "a recursive reference") }
        return fitted
    }

    private func fit(_ schema: JSONValue) throws(Obstacle) -> JSONValue {
        guard var members = schema.object else { throw Obstacle(feature: "a value of any type") }
        let isNullable = members.removeValue(forKey: "nullable") == true
        var moved = members.filter { self.refuses($0.key, $0.value) }
        for keyword in moved.keys { members[keyword] = nil }
        try self.fitUnions(of: &members, moving: &moved)
        try Self.checkShape(of: members)
        for keyword in ["properties", "$defs", "definitions"] {
            guard var named = members[keyword]?.object else { continue }
            for (name, inner) in named { named[name] = try self.fit(inner) }
            members[keyword] = .object(named)
        }
        if let items = members["items"] { members["items"] = try self.fit(items) }
        if !moved.isEmpty {
            let texts = [members["description"]?.string, "It must also fit: \(JSONValue.object(moved).json)"]
            members["description"] = .string(texts.compactMap(\.self).joined(separator: "\n\n"))
        }
        if !self.rules.takesDescribedReferences, members.count > 1, let target = members.removeValue(forKey: "$ref") {
            members["type"] = nil
            members["anyOf"] = [["$ref": target]]
        }
        return isNullable ? ["anyOf": [.object(members), ["type": "null"]]] : .object(members)
    }

    private func refuses(_ keyword: String, _ value: JSONValue) -> Bool {
        switch keyword {
        case "format": !Self.formats.contains(value.text) && !self.rules.furtherFormats.contains(value.text)
        case "pattern": Self.refusedInPatterns.contains { value.text.contains($0) }
        case "minItems": value.integer ?? 0 > self.rules.minItemsMax
        default: Self.refusedByAll.contains(keyword) || self.rules.refused.contains(keyword)
        }
    }

    /// Leaves at most an `anyOf` that stands alone, which is the only union that every provider takes.
    private func fitUnions(of members: inout JSONObject, moving moved: inout JSONObject) throws(Obstacle) {
        let present = Self.unions.filter { members[$0] != nil }
        for keyword in present {
            let forms = members[keyword]?.array ?? []
            let hasShapes = forms.contains { form in ["type", "$ref", "enum", "const"].contains { form[$0] != nil } }
            let declared = members["properties"]?.object ?? [:]
            let addsProperties = forms.contains {
                $0["properties"]?.object?.keys.contains { declared[$0] == nil } == true
            }
            guard hasShapes || addsProperties else {
                // These only narrow what the other keywords allow.
                moved[keyword] = members.removeValue(forKey: keyword)
                continue
            }
            guard present.count == 1, members["properties"] == nil, members["items"] == nil,
                keyword != "allOf" || forms.count == 1
            else { throw Obstacle(feature: "a combination with \(keyword)") }
            let type = members.removeValue(forKey: "type")
            var fitted: [JSONValue] = []
            for form in forms {
                var typed = form.object ?? [:]
                if typed["$ref"] == nil { typed["type"] = typed["type"] ?? type }
                fitted.append(try self.fit(.object(typed)))
            }
            if keyword != "anyOf" { members[keyword] = nil }
            members["anyOf"] = .array(fitted)
        }
    }

    /// Strict mode would forbid values that these schemas allow.
    private static func checkShape(of members: JSONObject) throws(Obstacle) {
        let types = members["type"].map { $0.array ?? [$0] } ?? []
        let others = members["additionalProperties"]
        let isOpen = others == nil ? types.contains("object") && members["properties"] == nil : others != false
        if isOpen || members["patternProperties"] != nil { throw Obstacle(feature: "an object with arbitrary keys") }
        if members["prefixItems"] != nil { throw Obstacle(feature: "a tuple") }
        let literals = (members["enum"]?.array ?? []) + [members["const"] ?? .null]
        if literals.contains(where: { $0.object != nil || $0.array != nil }) {
            throw Obstacle(feature: "an object or a list as a constant")
        }
        if let target = members["$ref"]?.text, target != "#", Self.definition(at: target) == nil {
            throw Obstacle(feature: "a reference to something other than a definition")
        }
        let isTyped = ["type", "properties", "$ref", "enum", "const", "anyOf"].contains { members[$0] != nil }
        if !isTyped || types.contains("array") && members["items"] == nil {
            throw Obstacle(feature: "a value of any type")
        }
    }

    private static func definition(at target: String) -> (section: String, name: String)? {
        let parts = target.split(separator: "/").map(String.init)
        return parts.count == 3 && parts[0] == "#" && ["$defs", "definitions"].contains(parts[1])
            ? (parts[1], parts[2]) : nil
    }

    /// Removes the definitions that refer to none of the remaining ones. Any that stay form a cycle.
    private var isRecursive: Bool {
        var targets: [String: Set<String>] = [:]
        for target in Self.references(in: self.root) {
            guard let (section, name) = Self.definition(at: target) else { return true }
            targets[target] = Self.references(in: self.root[section]?[name] ?? [:])
        }
        while let leaf = targets.first(where: { $0.value.allSatisfy { targets[$0] == nil } })?.key {
            targets[leaf] = nil
        }
        return !targets.isEmpty
    }

    private static func references(in value: JSONValue) -> Set<String> {
        let own = Set([value["$ref"]?.string].compactMap(\.self))
        return (value.array ?? value.object?.values ?? []).reduce(own) { $0.union(Self.references(in: $1)) }
    }
}

extension Provider {
    /// Nil for an engine, which takes any schema or ignores `strict`.
    var strictRules: StrictSchema.Rules? {
        switch self.api {
        case .anthropic: .anthropic
        case .responses: .openAI
        case .chatCompletions(let server): server.isHosted ? .openAI : nil
        case .ollama: nil
        }
    }
}
