public import MeshAPI

/// A language model that answers a conversation.
public protocol ChatModel: Sendable {
    /// Streams the answer to `emit`, which must return at once. Throws `AgentError` or `CancellationError`.
    func chat(_ request: ChatRequest, emit: @escaping @Sendable (ChatEvent) -> Void) async throws -> ChatReply
}

public enum ChatEvent: Hashable, Sendable {
    case text(String)
    /// The request will be sent again. All text so far is withdrawn.
    case retry(reason: String, after: Duration)
}

public struct ChatRequest: Hashable, Sendable {
    public var messages: [ChatMessage]
    public var tools: [ToolDescription]
    /// Constrains the answer, in requests without tools: on many servers a constrained model cannot call any.
    public var responseSchema: JSONValue?
    /// Selects the models of `spec.model.roles`. A role without models gets the default ones.
    public var role: String?
    /// Restricts the request to the models of one provider, and replaces their keys.
    public var providerKey: ProviderKey?

    public init(messages: [ChatMessage], tools: [ToolDescription] = [], responseSchema: JSONValue? = nil) {
        self.messages = messages
        self.tools = tools
        self.responseSchema = responseSchema
    }
}

public struct ChatReply: Hashable, Sendable {
    /// The `.text` events since the last `.retry`, concatenated.
    public var text: String
    public var toolCalls: [ToolCall]
    public var usage: Usage
    public var provider: String
    public var model: String
    /// The answer ended at the token limit.
    public var isTruncated: Bool

    public init(
        text: String, toolCalls: [ToolCall], usage: Usage, provider: String, model: String, isTruncated: Bool = false
    ) {
        self.isTruncated = isTruncated
        self.text = text
        self.toolCalls = toolCalls
        self.usage = usage
        self.provider = provider
        self.model = model
    }
}

public struct ChatMessage: Hashable, Sendable, Codable {
    public enum Role: String, Sendable, Codable { case system, user, assistant, tool }

    public var role: Role
    public var content: String
    public var toolCalls: [ToolCall]?
    /// In a tool's result: the call that it answers.
    public var toolCallID: String?
    public var toolName: String?

    public init(
        _ role: Role, _ content: String, toolCalls: [ToolCall]? = nil, toolCallID: String? = nil,
        toolName: String? = nil
    ) {
        self.role = role
        self.content = content
        self.toolCalls = toolCalls
        self.toolCallID = toolCallID
        self.toolName = toolName
    }

    private enum CodingKeys: String, CodingKey {
        case role, content
        case toolCalls = "tool_calls"
        case toolCallID = "tool_call_id"
        case toolName = "name"
    }
}

public struct ToolCall: Hashable, Sendable, Codable {
    /// As the server gave it, so it may be empty or repeated.
    public var id: String
    public var name: String
    /// The model's text, which may not be valid JSON.
    public var arguments: String

    public init(id: String, name: String, arguments: String) {
        self.id = id
        self.name = name
        self.arguments = arguments
    }
}

public struct ToolDescription: Hashable, Sendable {
    public var name: String
    public var description: String
    /// A JSON Schema.
    public var parameters: JSONValue

    public init(name: String, description: String, parameters: JSONValue) {
        self.name = name
        self.description = description
        self.parameters = parameters
    }
}
