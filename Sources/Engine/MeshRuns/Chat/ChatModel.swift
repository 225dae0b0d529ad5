public import MeshAPI

/// A language model that answers a conversation.
public protocol ChatModel: Sendable {
    /// Streams the answer to `emit`, which must return at once. Throws `AgentError` or `CancellationError`.
    func chat(_ request: ChatRequest, emit: @escaping @Sendable (ChatEvent) -> Void) async throws -> ChatReply

    /// The largest `weight` that a request with this role, provider key and parameters may have. Nil if nothing is known.
    ///
    /// It is an estimate, so a lighter request can still be refused. A model that wraps another must forward it.
    func room(for request: ChatRequest) -> Int?
}

extension ChatModel {
    public func room(for request: ChatRequest) -> Int? { nil }
}

/// A model whose definition may have `limits`.
package protocol LimitedModel: ChatModel {
    /// What a call of each of its models asks of the provider.
    var demands: [ProviderRequest] { get }
}

public enum ChatEvent: Hashable, Sendable {
    case text(String)
    /// The model's reasoning, or a summary of it. It is no part of the answer.
    case reasoning(String)
    /// All text so far is withdrawn.
    case reset
    /// The request will be sent again. All text so far is withdrawn.
    case retry(reason: String, after: Duration)
}

public struct ChatRequest: Hashable, Sendable {
    public var messages: [ChatMessage]
    public var tools: [ToolDescription]
    /// Asks the server to make the model call one of `tools`. Not every server can.
    public var requiresTool = false
    /// Constrains the answer, in requests without tools: on many servers a constrained model cannot call any.
    public var responseSchema: JSONValue?
    /// Selects the models of `spec.model.roles`. A role without models gets the default ones.
    public var role: String?
    /// Restricts the request to the models of one provider, and replaces their keys.
    public var providerKey: ProviderKey?
    /// Replace those of each model's definition.
    public var parameters: [String: JSONValue] = [:]
    /// A caller's limit on the answer. It can lower the limit of a model's definition, and never raises it.
    package var tokensMax: Int?
    /// The same for requests that begin alike, so that they reach the same prompt cache. Providers see it.
    public var cacheKey: String?

    public init(messages: [ChatMessage], tools: [ToolDescription] = [], responseSchema: JSONValue? = nil) {
        self.messages = messages
        self.tools = tools
        self.responseSchema = responseSchema
    }
}

public struct ChatReply: Hashable, Sendable {
    /// The `.text` events since the last `.retry` or `.reset`, concatenated.
    public var text: String
    public var toolCalls: [ToolCall]
    public var usage: Usage
    public var provider: String
    public var model: String
    /// The answer ended at the token limit.
    public var isTruncated: Bool
    /// Put it into the assistant's message that repeats this reply.
    public var reasoning: Reasoning?
    /// What was left out of the request because the model refuses it.
    public var warnings: [String] = []
    /// The model has answered only once the request's messages before this index had no reasoning.
    package var staleReasoningEnd: Int?
    /// The model's newest reasoning was left out, because the conversation before it has changed.
    package var hasLostReasoning = false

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

    /// Begins a user's message that holds recalled memory and knowledge. The next turn's request lacks that message.
    package static let recalledMark = "<recalled_context>"

    public var role: Role
    public var content: String
    public var toolCalls: [ToolCall]?
    /// In a tool's result: the call that it answers.
    public var toolCallID: String?
    public var toolName: String?
    /// In a user's message or a tool's result.
    public var files: [ChatFile]?
    /// In an assistant's message.
    public var reasoning: Reasoning?

    package var isRecalled: Bool { self.role == .user && self.content.utf8.starts(with: Self.recalledMark.utf8) }

    public init(
        _ role: Role, _ content: String, toolCalls: [ToolCall]? = nil, toolCallID: String? = nil,
        toolName: String? = nil, files: [ChatFile]? = nil
    ) {
        self.role = role
        self.content = content
        self.toolCalls = toolCalls
        self.toolCallID = toolCallID
        self.toolName = toolName
        self.files = files?.isEmpty == true ? nil : files
    }

    private enum CodingKeys: String, CodingKey {
        case role, content, files, reasoning
        case toolCalls = "tool_calls"
        case toolCallID = "tool_call_id"
        case toolName = "name"
    }
}

/// What a model wants back with its own message: reasoning, signatures and thinking blocks. No other model gets it.
///
/// This is a stored format.
public struct Reasoning: Hashable, Sendable, Codable {
    /// The request that signed thinking was written for.
    package struct Binding: Hashable, Sendable, Codable {
        /// A digest of its tools and messages, without their reasoning.
        package var prefix: String
        /// The index of its last message with signed thinking.
        package var follows: Int?

        package init(prefix: String, follows: Int?) { (self.prefix, self.follows) = (prefix, follows) }

        private enum CodingKeys: String, CodingKey { case prefix, follows }
    }

    /// A hash of the model's name and URL.
    package var origin: String
    /// In the provider's own form. A part with a `place` stands for the message's text or its next call.
    package var parts: [JSONValue]
    package var binding: Binding?

    package init(origin: String, parts: [JSONValue]) { (self.origin, self.parts) = (origin, parts) }

    private enum CodingKeys: String, CodingKey { case origin, parts, binding }
}

/// An image, a document or a recording in a message. Its stored form has the reference and never the bytes.
public struct ChatFile: Hashable, Sendable, Codable {
    public var name: String
    /// In lower case and without parameters, such as `image/png`.
    public var mediaType: String
    public var size: Int
    /// The id of the blob that holds the bytes.
    public var blob: String?
    /// Nil after decoding. Load them before a request, or the model is told only the file's name.
    public var bytes: [UInt8]?

    public init(name: String, mediaType: String, bytes: [UInt8], blob: String? = nil) {
        self.init(name: name, mediaType: mediaType, size: bytes.count, blob: blob)
        self.bytes = bytes
    }

    public init(name: String, mediaType: String, size: Int, blob: String?) {
        self.name = name
        self.mediaType = mediaType
        self.size = size
        self.blob = blob
    }

    private enum CodingKeys: String, CodingKey {
        case name, size, blob
        case mediaType = "media_type"
    }
}

public struct ToolCall: Hashable, Sendable, Codable {
    /// Replaces the arguments of a call that the token limit may have cut off. It is not JSON, so no tool accepts it.
    public static let cutArguments = "(cut off at the token limit)"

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
    /// Asks the server to keep the model's arguments to the schema.
    public var isStrict: Bool

    public init(name: String, description: String, parameters: JSONValue, isStrict: Bool = false) {
        self.isStrict = isStrict
        self.name = name
        self.description = description
        self.parameters = parameters
    }
}

/// A caller's own key for one provider. It is deliberately not `Codable`, so that it cannot end up in a journal.
public struct ProviderKey: Hashable, Sendable, CustomStringConvertible {
    public let provider: String
    package let secret: String

    package init(checked provider: String, secret: String) { (self.provider, self.secret) = (provider, secret) }

    public var description: String { Redactor.placeholder }
}
