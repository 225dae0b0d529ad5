internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

/// A checked message from an A2A client, of either version.
struct A2AMessage: Sendable {
    /// The member of a run's context that describes its message.
    static let contextName = "a2a"

    let id: String
    let task: String?
    let context: String?
    /// That of the request, and over it that of the message.
    let metadata: JSONValue
    /// The question that it answers, if it names one.
    let question: String?
    let files: [A2AFile]
    /// The texts and the data, in order.
    private let parts: [JSONValue]
    private let texts: [String]
    private let data: [JSONValue]
    private let details: JSONValue

    /// `params` are those of `SendMessage`.
    init(in params: JSONValue) throws(RPCError) {
        guard let json = params["message"], json.object != nil else {
            throw RPCError(.invalidParams, "'message' must be an object")
        }
        self.id = try json.requiredString("messageId")
        (self.task, self.context) = (try json.optionalString("taskId"), try json.optionalString("contextId"))
        let outer = try params.optionalObject("metadata")
        let own = try json.optionalObject("metadata")
        self.metadata = .object((outer?.object ?? [:]).merging(own?.object ?? [:]) { $1 })
        self.question = try own?.optionalString("question")
        guard let role = json["role"], ["ROLE_USER", "user", 1].contains(role) else {
            throw RPCError(.invalidParams, "the message's 'role' must be ROLE_USER, or 'user' in A2A 0.3")
        }
        guard let parts = json["parts"]?.array, !parts.isEmpty else {
            throw RPCError(.invalidParams, "the message's 'parts' must be a list with at least one part")
        }
        var (contents, texts, data, files): ([JSONValue], [String], [JSONValue], [A2AFile]) = ([], [], [], [])
        for (index, part) in parts.enumerated() {
            if let file = try A2AFile(part, at: index) {
                files.append(file)
            } else if let text = part["text"]?.string {
                guard part.member("data") == nil else {
                    throw RPCError(.invalidParams, "parts[\(index)] has both 'text' and 'data'; make them two parts")
                }
                contents.append(.string(text))
                texts.append(text)
            } else if let value = part["data"] {
                contents.append(value)
                data.append(value)
            } else {
                throw RPCError(.invalidParams, "parts[\(index)] must have a string as 'text', 'data', or a file")
            }
        }
        self.parts = contents
        self.texts = texts
        self.data = data
        self.files = files
        let ofParts = parts.map { $0["metadata"] ?? .null }
        self.details = JSONValue(present: [
            "message_id": .string(self.id), "metadata": self.metadata == [:] ? nil : self.metadata,
            "part_metadata": ofParts.allSatisfy { $0 == .null } ? nil : .array(ofParts),
            "extensions": try json.optionalStrings("extensions"),
            "reference_task_ids": try json.optionalStrings("referenceTaskIds"),
            "accepted_output_modes": try params["configuration"]?.optionalStrings("acceptedOutputModes"),
        ])
    }

    private var text: String { self.parts.map(\.text).joined(separator: "\n") }
    /// The content of the data part, if there is exactly one.
    private var onlyData: JSONValue? { self.data.count == 1 ? self.data[0] : nil }

    /// The only part, or all of them as text.
    var content: JSONValue { self.parts.count == 1 ? self.parts[0] : .string(self.text) }

    func input(for agent: AgentContract) -> JSONValue {
        if agent.isAsyaActor { return self.asyaPayload }
        guard agent.inputSchema == [:] || agent.inputSchema.namesType("string") else {
            guard !self.parts.isEmpty else { return agent.inputSchema.namesType("object") ? [:] : .null }
            return self.onlyData ?? (try? JSON.decode(JSONValue.self, from: self.text.utf8)) ?? .string(self.text)
        }
        return agent.inputSchema["type"] == "string" ? .string(self.text) : self.content
    }

    /// As Asya's gateway makes it.
    private var asyaPayload: JSONValue {
        if self.texts.isEmpty, let value = self.onlyData, value.object == nil { return value }
        var payload = self.data.reduce(JSONObject()) { $0.merging($1.object ?? [:]) { $1 } }
        if !self.texts.isEmpty { payload["query"] = .string(self.texts.joined(separator: "\n")) }
        let turn = JSONValue(present: [
            "id": .string(self.id), "role": "user", "text": self.texts.last.map(JSONValue.string),
            "data": self.data.last,
        ])
        payload["a2a"] = ["task": ["history": [turn]]]
        return .object(payload)
    }

    /// The run's context. Metadata hides no member of the input from a template, and sets none of the node's own names.
    func variables(beside input: JSONValue) -> [String: JSONValue] {
        let members = self.metadata.object?.filter { !$0.key.hasPrefix("_") && input[$0.key] == nil }
        return (members?.dictionary ?? [:]).merging([Self.contextName: self.details]) { $1 }
    }

    func answer(to question: Question) throws(RPCError) -> JSONValue {
        let input = self.onlyData ?? question.input(from: self.text)
        guard question.schema["type"] == "boolean", let text = input.string else { return input }
        guard let agrees = QuestionName.yesOrNo(text) else {
            throw RPCError(.invalidParams, "the question is still open; answer yes or no")
        }
        return .bool(agrees)
    }
}
