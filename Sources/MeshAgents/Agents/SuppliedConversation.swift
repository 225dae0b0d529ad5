public import MeshAPI
public import MeshModels

/// The earlier messages of a conversation that the caller keeps, as clients of the OpenAI API do. They travel in a
/// run's context.
public struct SuppliedConversation: Sendable {
    private static let variable = "_conversation"

    let messages: [ChatMessage]

    /// Keeps only text: tool calls in such a conversation belong to the caller, and not to the agent.
    public init(_ messages: [ChatMessage]) {
        self.messages = messages.filter { $0.role != .tool && !$0.content.isEmpty }.map {
            ChatMessage($0.role, $0.content)
        }
    }

    init(in variables: [String: JSONValue]) {
        self.init(
            variables[Self.variable].flatMap { try? JSON.decode([ChatMessage].self, from: JSON.encode($0)) } ?? [])
    }

    /// For `RunStart`.
    public var variables: [String: JSONValue] {
        self.messages.isEmpty ? [:] : [Self.variable: JSONValue(encoding: self.messages)]
    }

    var instructions: [String] { self.messages.filter { $0.role == .system }.map(\.content) }

    /// Begins with a user's message, as many models require.
    func last(exchanges count: Int) -> [ChatMessage] {
        let starts = self.messages.indices.filter { self.messages[$0].role == .user }
        return self.messages[(starts.suffix(count).first ?? self.messages.endIndex)...].filter { $0.role != .system }
    }
}
