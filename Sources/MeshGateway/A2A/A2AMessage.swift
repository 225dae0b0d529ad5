internal import MeshAPI
internal import MeshAgents

/// A checked message from an A2A client, of either version.
struct A2AMessage: Sendable {
    let id: String
    let task: String?
    let context: String?
    /// The question that it answers, if it names one.
    let question: String?
    private let parts: [JSONValue]
    /// The content of the data part, if there is exactly one.
    private let data: JSONValue?

    init(_ json: JSONValue?) throws(RPCError) {
        guard let json, json.object != nil else { throw RPCError(.invalidParams, "'message' must be an object") }
        self.id = try json.requiredString("messageId")
        (self.task, self.context) = (try json.optionalString("taskId"), try json.optionalString("contextId"))
        self.question = try json["metadata"]?.optionalString("question")
        guard let role = json["role"], ["ROLE_USER", "user", 1].contains(role) else {
            throw RPCError(.invalidParams, "the message's 'role' must be ROLE_USER, or 'user' in A2A 0.3")
        }
        guard let parts = json["parts"]?.array, !parts.isEmpty else {
            throw RPCError(.invalidParams, "the message's 'parts' must be a list with at least one part")
        }
        var (contents, data): ([JSONValue], [JSONValue]) = ([], [])
        for (index, part) in parts.enumerated() {
            if let text = part["text"], text.string != nil {
                contents.append(text)
            } else if let value = part["data"] {
                contents.append(value)
                data.append(value)
            } else if (part["raw"] ?? part["url"] ?? part["file"]) != nil {
                throw RPCError(
                    .contentTypeNotSupported, "parts[\(index)] is a file; an agent takes text and data parts")
            } else {
                throw RPCError(.invalidParams, "parts[\(index)] must have 'data', or a string as 'text'")
            }
        }
        self.parts = contents
        self.data = data.count == 1 ? data[0] : nil
    }

    private var text: String { self.parts.map(\.text).joined(separator: "\n") }

    func input(for agent: AgentContract) -> JSONValue {
        let isAny = agent.inputSchema == [:]
        guard isAny || agent.inputSchema.namesType("string") else {
            return self.data ?? (try? JSON.decode(JSONValue.self, from: self.text.utf8)) ?? .string(self.text)
        }
        return self.parts.count == 1 && agent.inputSchema["type"] != "string" ? self.parts[0] : .string(self.text)
    }

    func answer(to question: Question) -> JSONValue { self.data ?? question.input(from: self.text) }
}
