internal import MeshAPI
internal import MeshRuns

/// A question to a person as an MCP form: a flat object of strings, numbers, booleans and lists of choices.
struct Elicitation {
    enum Reply {
        case answer(JSONValue)
        /// The person has declined or dismissed the form.
        case refusal
        case malformed(String)
    }

    private static let field = "answer"
    private static let formats: [JSONValue] = ["email", "uri", "date", "date-time"]
    private static let keywords: Set = ["title", "description", "default"]

    let question: Question
    /// False before MCP 2025-11-25, which has no lists and gives titles to choices in another way.
    var hasMultiSelect = true

    /// The fields of a question whose schema is a form already.
    private var fields: JSONObject? {
        let schema = self.resolved(self.question.schema)
        guard schema["type"] == "object", let properties = schema["properties"]?.object, !properties.isEmpty else {
            return nil
        }
        let fields = properties.compactMapValues(self.field)
        return fields.count == properties.count ? fields : nil
    }

    /// `problem` says what was wrong with the previous answer.
    func params(problem: String? = nil) -> JSONValue {
        let schema = self.question.schema
        let text: JSONValue = [
            "type": "string", "description": schema == [:] ? "The answer." : "JSON that matches \(schema.json)",
        ]
        let fields = self.fields
        let form: JSONValue = [
            "type": "object", "properties": .object(fields ?? [Self.field: self.field(schema) ?? text]),
            "required": fields == nil ? [.string(Self.field)] : self.resolved(schema)["required"] ?? [],
        ]
        let message = self.question.prompt + (problem.map { "\n\n" + $0 } ?? "")
        return ["mode": "form", "message": .string(message), "requestedSchema": form]
    }

    /// What a client's result says. Declining a yes-or-no question means no.
    func reply(in result: JSONValue) -> Reply {
        if result["action"] == "decline", self.question.schema["type"] == "boolean" { return .answer(false) }
        if result["action"] == "decline" || result["action"] == "cancel" { return .refusal }
        let content = result.member("content") ?? [:]
        guard result["action"] == "accept", content.object != nil else {
            return .malformed(
                "the answer is malformed: it needs 'action' as accept, decline or cancel, and an object as 'content'")
        }
        if self.fields != nil { return .answer(content) }
        guard let value = content[Self.field] ?? (self.question.schema.namesType("null") ? .null : nil) else {
            return .malformed("the answer is malformed: its 'content' lacks '\(Self.field)'")
        }
        let isText = self.field(self.question.schema)?["type"] == "string"
        return .answer(isText ? value : value.string.map(self.question.input) ?? value)
    }

    /// Follows references. An optional value counts as its type, since a field can be left out.
    private func resolved(_ schema: JSONValue) -> JSONObject {
        var keywords = schema.object ?? [:]
        for _ in 0..<8 {
            let inner: JSONValue?
            if let path = keywords.removeValue(forKey: "$ref")?.string?.split(separator: "/"), path.first == "#" {
                inner = path.dropFirst().reduce(Optional(self.question.schema)) { $0?[String($1)] }
            } else if let choices = keywords["anyOf"]?.array?.filter({ $0["type"] != "null" }), choices.count == 1 {
                (inner, keywords["anyOf"]) = (choices[0], nil)
            } else {
                break
            }
            keywords = keywords.merging(inner?.object ?? [:]) { outer, _ in outer }
        }
        if let types = keywords["type"]?.array?.filter({ $0 != "null" }), types.count == 1 {
            keywords["type"] = types[0]
        }
        return keywords
    }

    /// Nil unless the schema allows only certain strings. The titles are nil if no choice has one.
    private func choices(in schema: JSONObject) -> (values: [JSONValue], titles: [JSONValue]?)? {
        let options = (schema["oneOf"] ?? schema["anyOf"])?.array?.filter { $0["type"] != "null" }
        let listed = schema["enum"]?.array?.filter { $0 != .null } ?? schema["const"].map { [$0] }
        let values = listed ?? options?.map { $0["const"] ?? .null } ?? []
        guard !values.isEmpty, values.allSatisfy({ $0.string != nil }) else { return nil }
        let titles = listed == nil ? options?.map { $0["title"] ?? $0["const"] ?? .null } : schema["enumNames"]?.array
        return (values, titles?.count == values.count ? titles : nil)
    }

    /// Nil if a form has no field for such values.
    private func field(_ original: JSONValue) -> JSONValue? {
        let schema = self.resolved(original)
        var field = schema.filter { Self.keywords.contains($0.key) && $0.value != .null }
        func copy(_ names: String...) { for name in names { field[name] = schema[name] } }
        func titled(_ values: [JSONValue], _ titles: [JSONValue]) -> JSONValue {
            .array(zip(values, titles).map { ["const": $0, "title": $1] })
        }
        if let (values, titles) = self.choices(in: schema) {
            field["type"] = "string"
            if let titles, self.hasMultiSelect, schema["enumNames"] == nil {
                field["oneOf"] = titled(values, titles)
            } else {
                (field["enum"], field["enumNames"]) = (.array(values), titles.map(JSONValue.array))
            }
            return .object(field)
        }
        switch schema["type"]?.string {
        case "string":
            copy("type", "minLength", "maxLength")
            if Self.formats.contains(schema["format"] ?? .null) { copy("format") }
        case "number", "integer": copy("type", "minimum", "maximum")
        case "boolean": copy("type")
        case "array":
            guard self.hasMultiSelect, let (values, titles) = self.choices(in: self.resolved(schema["items"] ?? [:]))
            else { return nil }
            copy("type", "minItems", "maxItems")
            let items: JSONValue? = titles.map { ["anyOf": titled(values, $0)] }
            field["items"] = items ?? ["type": "string", "enum": .array(values)]
        default: return nil
        }
        return .object(field)
    }
}
