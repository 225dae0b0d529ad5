public import MeshAPI
public import MeshModels

/// The earlier messages of a conversation that the caller keeps, as clients of the OpenAI API do. They travel in a
/// run's context.
public struct SuppliedConversation: Sendable {
    private static let variable = "_conversation"

    private static let filesMax = 100

    private(set) var messages: [ChatMessage]

    /// Keeps only text and the user's files: tool calls in such a conversation belong to the caller, and not to the agent.
    public init(_ messages: [ChatMessage]) {
        self.messages = messages.filter { $0.role != .tool }.map {
            ChatMessage($0.role, $0.content, files: $0.role == .user ? $0.files : nil)
        }.filter { !$0.content.isEmpty || $0.files != nil }
    }

    /// With the files that the run has stored. A caller can write any context, so no reference in it is followed.
    init(of run: RunContext) {
        self.init(in: run.variables)
        var stored = run.earlierFiles
        for index in self.messages.indices.reversed() {
            guard let files = self.messages[index].files else { continue }
            self.messages[index].files = files.reversed().map {
                stored.popLast() ?? ChatFile(name: $0.name, mediaType: $0.mediaType, size: 0, blob: nil)
            }.reversed()
        }
    }

    init(in variables: [String: JSONValue]) {
        self.init(
            variables[Self.variable].flatMap { try? JSON.decode([ChatMessage].self, from: JSON.encode($0)) } ?? [])
    }

    /// For `RunStart`: the last files, in order.
    package var files: [ChatFile] { self.messages.flatMap { $0.files ?? [] }.suffix(Self.filesMax) }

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
