internal import MeshAPI
internal import MeshCore
internal import MeshRuns

/// The items of a response's `input`, as messages and as the tools that they add.
struct ResponseInput {
    /// An item that the model does not get is an empty system message, which keeps the positions of the others.
    private(set) var messages: [ChatMessage] = []
    private(set) var toolLists: [ClientTools.List] = []
    /// The ids of the calls that have a result.
    private var answered: Set<String> = []

    mutating func add(_ item: JSONValue, at index: Int, isLast: Bool, _ parameters: inout Parameters) throws(MeshError)
    {
        let place = "input[\(index)]"
        let type = item["type"]?.string ?? "message"
        let message = try self.message(for: item, of: type, at: place, isLast: isLast)
        if message == nil {
            // The work of OpenAI's own tools can be left out of a history, but not if it is what needs an answer.
            let isOfTool = type.hasSuffix("_call") || type.hasSuffix("_output") || type.hasPrefix("mcp_")
            guard isOfTool, !isLast || index > 0 && type.hasSuffix("_call") else {
                throw MeshError(
                    .invalidArgument, "\(place).type cannot be '\(type.prefix(64))'",
                    hint: "send a message, or the call or output of a tool that the client executes")
            }
            parameters.passOver(place)
        }
        self.messages.append(message ?? Self.nothing)
    }

    private static let nothing = ChatMessage(.system, "")

    /// Nil if the node cannot use the item.
    private mutating func message(for item: JSONValue, of type: String, at place: String, isLast: Bool)
        throws(MeshError) -> ChatMessage?
    {
        if type == "additional_tools" || type == ClientTool.Kind.search.outputType {
            guard let tools = item["tools"]?.array else {
                throw MeshError(.invalidArgument, "\(place) needs the list 'tools'")
            }
            self.toolLists.append(ClientTools.List(entries: tools, place: place + ".tools", replaces: true))
        }
        switch type {
        case "message": return try ChatMessage(item, at: place, isLast: isLast)
        case "agent_message": return try Self.message(fromAgent: item, at: place, isLast: isLast)
        // Only the model that wrote reasoning can read it, and the node has its own record of that.
        case "reasoning", "additional_tools", "configuration_update": return Self.nothing
        default: break
        }
        guard item["execution"] != "server" else { return nil }
        if let kind = ClientTool.Kind.allCases.first(where: { $0.callType == type }) {
            let tool = ClientTool(kind, in: item)
            guard let id = item["call_id"]?.string, !tool.name.isEmpty else {
                guard kind.isNamed else { return nil }
                throw MeshError(.invalidArgument, "\(place) needs 'call_id' and 'name'")
            }
            self.answered.remove(id)
            return ChatMessage(.assistant, "", toolCalls: [tool.call(id, in: item)])
        }
        guard let kind = ClientTool.Kind.allCases.first(where: { $0.outputType == type }) else { return nil }
        let id = (item.member("call_id") ?? (kind == .localShell ? item["id"] : nil))?.string
        guard id != nil || kind.isNamed else { return nil }
        var result = try ChatMessage(.tool, content: Self.output(of: item, kind), at: place + ".output", isLast: isLast)
        result.toolCallID = id
        let isFirst = id.map { self.answered.insert($0).inserted } ?? (item["name"]?.string == nil)
        return isFirst ? result : self.further(result, of: item["name"]?.string)
    }

    /// A tool may report again after its result, or without a call. Models take only one result for each call.
    private mutating func further(_ result: ChatMessage, of tool: String?) -> ChatMessage {
        let start = self.messages.lastIndex { $0.role == .user || $0.role == .assistant } ?? 0
        if let id = result.toolCallID, let first = self.messages[start...].firstIndex(where: { $0.toolCallID == id }) {
            self.messages[first].content += "\n\n" + result.content
            if let files = result.files { self.messages[first].files = (self.messages[first].files ?? []) + files }
            return Self.nothing
        }
        let report = "[Further output of \(tool ?? "the call \(result.toolCallID ?? "")")]\n" + result.content
        // A user's message must not come between the calls of a round and their results.
        guard let last = self.messages[start...].lastIndex(where: { $0.role == .tool }) else {
            return ChatMessage(.user, report, files: result.files ?? [])
        }
        self.messages[last].content += "\n\n" + report
        if let files = result.files { self.messages[last].files = (self.messages[last].files ?? []) + files }
        return Self.nothing
    }

    private static func output(of item: JSONValue, _ kind: ClientTool.Kind) -> JSONValue {
        switch kind {
        case .function, .custom, .localShell: return item["output"] ?? .null
        case .shell: return .string(item["output"]?.text ?? "")
        case .patch:
            return .string([item["status"]?.string, item["output"]?.string].compactMap(\.self).joined(separator: ": "))
        case .search:
            let names = (item["tools"]?.array ?? []).flatMap { entry -> [String] in
                guard let members = entry["tools"]?.array else { return [(entry["name"] ?? entry["type"])?.text ?? ""] }
                return members.map { ClientTool(.function, in: $0, namespace: entry["name"]?.string).functionName }
            }
            return .string(names.isEmpty ? "No tool was found." : "You can now call: " + names.joined(separator: ", "))
        }
    }

    /// Codex's message from one of its agents to another. It takes the sender's words for encrypted, but they are what
    /// the model has written into its call, since the node encrypts nothing.
    private static func message(fromAgent item: JSONValue, at place: String, isLast: Bool) throws(MeshError)
        -> ChatMessage
    {
        let parts = item["content"]?.array?.map { part -> JSONValue in
            part["encrypted_content"].map { ["text": $0] } ?? part
        }
        return try ChatMessage(
            .user, content: parts.map(JSONValue.array) ?? item["content"] ?? .null, at: place + ".content",
            isLast: isLast)
    }
}
