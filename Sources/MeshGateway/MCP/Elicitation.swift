internal import MeshAPI
internal import MeshAgents

/// A question to a person as an MCP form, which is a flat object of strings, numbers and booleans.
struct Elicitation {
    private static let field = "answer"
    private static let keywords: Set = [
        "type", "title", "description", "default", "enum", "minimum", "maximum", "minLength", "maxLength",
    ]

    let question: Question

    /// The fields of a question whose schema is a form already.
    private var fields: JSONObject? {
        let schema = self.question.schema
        guard schema["type"] == "object", let properties = schema["properties"]?.object, !properties.isEmpty else {
            return nil
        }
        let fields = properties.compactMapValues(Self.primitive)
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
            "type": "object", "properties": .object(fields ?? [Self.field: Self.primitive(schema) ?? text]),
            "required": fields == nil ? [.string(Self.field)] : schema["required"] ?? [],
        ]
        let message = self.question.prompt + (problem.map { "\n\n" + $0 } ?? "")
        return ["mode": "form", "message": .string(message), "requestedSchema": form]
    }

    /// The answer in a client's result, or nil if the person gave none. Declining a yes-or-no question means no.
    func answer(in result: JSONValue?) -> JSONValue? {
        if result?["action"] == "decline", self.question.schema["type"] == "boolean" { return false }
        guard result?["action"] == "accept" else { return nil }
        let content = result?.member("content") ?? [:]
        guard self.fields == nil else { return content }
        let value = content[Self.field] ?? .null
        return value.string.map(self.question.input) ?? value
    }

    /// An optional value counts as its type, since a field can be left out.
    private static func primitive(_ schema: JSONValue) -> JSONValue? {
        var keywords = schema.object ?? [:]
        if let choices = schema["anyOf"]?.array?.filter({ $0["type"] != "null" }), choices.count == 1 {
            keywords = keywords.merging(choices[0].object ?? [:]) { outer, _ in outer }
        }
        if keywords["type"] == nil, keywords["enum"]?.array?.allSatisfy({ $0.string != nil }) == true {
            keywords["type"] = "string"
        }
        guard let type = keywords["type"], ["string", "number", "integer", "boolean"].contains(type) else { return nil }
        if type != "string" { keywords["enum"] = nil }
        return .object(keywords.filter { self.keywords.contains($0.key) && $0.value != .null })
    }
}
