public import MeshAPI
internal import MeshEngine
public import MeshRuns

/// The messages of a conversation that the caller keeps, as clients of the OpenAI API do, apart from the run's input.
/// They travel in a run's context.
public struct SuppliedConversation: Sendable {
    private static let variable = "_conversation"

    private static let filesMax = 100
    /// What one request may have. A chain of responses would otherwise gather the files of many.
    private static let fileBytesMax = 32 << 20

    package private(set) var messages: [ChatMessage]
    /// How many of the last messages follow the run's input: calls of the caller's tools, their results, and answers.
    private(set) var turnCount = 0

    public init(_ messages: [ChatMessage]) { self.messages = messages }

    /// With the files that the run has stored.
    init(of run: RunContext) { self.init(in: run.variables, files: run.earlierFiles) }

    /// A caller can write any context, so no reference to a file in it is followed.
    package init(in variables: [String: JSONValue], files stored: [ChatFile]) {
        self.init(in: variables)
        var stored = stored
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
        self.turnCount = max(0, min(ClientRequest(in: variables)?.turnCount ?? 0, self.messages.count))
    }

    static func exists(in variables: [String: JSONValue]) -> Bool { variables[Self.variable] != nil }

    /// For `RunStart`: the last files, in order.
    package var files: [ChatFile] {
        var room = Self.fileBytesMax
        return self.messages.flatMap { $0.files ?? [] }.suffix(Self.filesMax).reversed().prefix { file in
            room -= file.size
            return room >= 0 && file.bytes != nil
        }.reversed()
    }

    /// For `RunStart`.
    public var variables: [String: JSONValue] {
        self.messages.isEmpty ? [:] : [Self.variable: JSONValue(encoding: self.messages)]
    }

    /// The messages before the run's input, and those after it.
    package var earlier: [ChatMessage] { self.messages.dropLast(self.turnCount) }
    package var turn: [ChatMessage] { self.messages.suffix(self.turnCount) }

    var instructions: [String] { self.messages.filter { $0.role == .system }.map(\.content) }

    /// Begins with a user's message, as many models require.
    func last(exchanges count: Int) -> [ChatMessage] {
        let messages = self.earlier.filter { $0.role != .system }.paired
        let starts = messages.indices.filter { messages[$0].role == .user }
        return Array(messages[(starts.suffix(count).first ?? messages.endIndex)...])
    }
}

extension [ChatMessage] {
    /// Without what models refuse: empty messages, calls without a result, and results without a call.
    package var paired: [ChatMessage] {
        var kept: [ChatMessage] = []
        for (index, var message) in self.enumerated() where message.role != .tool {
            let following = self[(index + 1)...].prefix { $0.role == .tool }
            var open = Dictionary(following.map { ($0.toolCallID, $0) }) { first, _ in first }
            var calls = [ToolCall]()
            var results = [ChatMessage]()
            for call in message.role == .assistant ? message.toolCalls ?? [] : [] {
                guard var result = open.removeValue(forKey: call.id) else { continue }
                result.toolName = call.name
                calls.append(call)
                results.append(result)
            }
            message.toolCalls = calls.isEmpty ? nil : calls
            if message.role != .user { message.files = nil }
            if !message.content.isEmpty || message.files != nil || !calls.isEmpty { kept += [message] + results }
        }
        return kept
    }
}
