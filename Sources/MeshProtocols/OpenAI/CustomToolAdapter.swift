internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshRuns
internal import MeshSupport

/// Gives an engine the `custom` tools of a chat completion as functions, and turns their calls back.
struct CustomToolAdapter: Sendable {
    /// A call in a stream. Its input can be read only once its arguments are whole.
    private struct OpenCall {
        var choice: JSONValue?
        var index: JSONValue?
        var call: ToolCall
    }

    /// What the engine gets.
    let request: [UInt8]
    private var tools: [String: ClientTool] = [:]
    private var open: [OpenCall] = []
    private var heldBytes = 0
    private var lastChunk = JSONObject()

    /// Nil if the request has neither such a tool nor a call of one, and so passes unchanged.
    init?(request: [UInt8]) {
        guard request.firstRange(of: "\"custom\"".utf8) != nil,
            let json = try? JSON.decode(JSONValue.self, from: request), json.depth <= AgentLimits.valueDepthMax,
            var body = json.object
        else { return nil }
        var tools: [String: ClientTool] = [:]
        body.changeElements(of: "tools") { entry in
            let tool = ClientTool(.custom, in: .object(entry))
            guard entry["type"] == "custom", let function = tool.function(declaredAs: .object(entry)) else { return }
            tools[tool.name] = tool
            let fields: JSONValue = [
                "name": .string(function.name), "description": .string(function.description),
                "parameters": function.parameters,
            ]
            entry = ["type": "function", "function": fields]
        }
        body.changeElements(of: "messages") { message in
            message.changeElements(of: "tool_calls") { entry in
                guard entry["type"] == "custom", let call = ToolCall(inCompletion: .object(entry)) else { return }
                entry = call.functionCall.object ?? entry
            }
        }
        body.changeObject("tool_choice") { choice in
            Self.chooseFunction(&choice)
            choice.changeObject("allowed_tools") { $0.changeElements(of: "tools", Self.chooseFunction) }
        }
        guard JSONValue.object(body) != json else { return nil }
        self.request = JSON.encode(JSONValue.object(body))
        self.tools = tools
    }

    private static func chooseFunction(_ choice: inout JSONObject) {
        guard choice["type"] == "custom" else { return }
        choice = ["type": "function", "function": ["name": .string(ClientTool(.custom, in: .object(choice)).name)]]
    }

    func completion(_ bytes: [UInt8]) -> [UInt8] {
        guard var completion = Self.object(in: bytes) else { return bytes }
        completion.changeElements(of: "choices") { choice in
            choice.changeObject("message") { message in
                message.changeElements(of: "tool_calls") { entry in
                    entry = ToolCall(inCompletion: .object(entry)).flatMap(self.customCall) ?? entry
                }
            }
        }
        return JSON.encode(JSONValue.object(completion))
    }

    /// Takes and returns whole events. A custom call comes in one piece, with the chunk that ends its choice.
    mutating func events(_ events: [EventParser.Event]) throws(MeshError) -> String {
        var text = ""
        for event in events {
            guard var chunk = Self.object(in: event.data) else {
                text += self.unfinishedCalls()
                text += "data: \(String(decoding: event.data, as: UTF8.self).replacing("\n", with: "\ndata: "))\n\n"
                continue
            }
            chunk.changeElements(of: "choices") { self.adapt(&$0) }
            self.lastChunk = chunk
            text += "data: \(JSONValue.object(chunk).json)\n\n"
        }
        guard self.heldBytes <= AgentLimits.valueBytesMax else {
            throw MeshError(.tooLarge, "the calls of custom tools exceed \(AgentLimits.valueBytesMax >> 20) MiB")
        }
        return text
    }

    /// Some engines end their stream without a reason.
    private mutating func unfinishedCalls() -> String {
        var text = ""
        while let held = self.open.first {
            var chunk = self.lastChunk.filter { $0.key != "usage" }
            let delta: JSONValue = ["tool_calls": .array(self.release(choice: held.choice))]
            chunk["choices"] = [["index": held.choice ?? 0, "delta": delta, "finish_reason": .null]]
            text += "data: \(JSONValue.object(chunk).json)\n\n"
        }
        return text
    }

    private mutating func release(choice: JSONValue?) -> [JSONValue] {
        let calls = self.open.filter { $0.choice == choice }
        self.open.removeAll { $0.choice == choice }
        return calls.map { held in
            var call = self.customCall(held.call) ?? [:]
            call["index"] = held.index
            return .object(call)
        }
    }

    private mutating func adapt(_ choice: inout JSONObject) {
        let number = choice["index"]
        var pieces = (choice["delta"]?["tool_calls"]?.array ?? []).filter { !self.hold($0, ofChoice: number) }
        if choice["finish_reason"]?.string?.isEmpty == false { pieces += self.release(choice: number) }
        var delta = choice["delta"]?.object ?? [:]
        delta["tool_calls"] = pieces.isEmpty ? nil : .array(pieces)
        choice["delta"] = .object(delta)
    }

    /// Returns whether the piece belongs to a custom call.
    private mutating func hold(_ piece: JSONValue, ofChoice choice: JSONValue?) -> Bool {
        let id = piece["id"]?.string ?? ""
        let name = piece["function"]?["name"]?.string ?? ""
        let arguments = piece["function"]?.member("arguments")?.text ?? ""
        // Some engines give every call the same index, so a name with a new id begins a call.
        let position = self.open.lastIndex {
            $0.choice == choice && $0.index == piece["index"] && (name.isEmpty || id.isEmpty || id == $0.call.id)
        }
        if let position {
            self.open[position].call.arguments += arguments
        } else {
            guard self.tools[name] != nil else { return false }
            let call = ToolCall(id: id, name: name, arguments: arguments)
            self.open.append(OpenCall(choice: choice, index: piece["index"], call: call))
        }
        self.heldBytes += piece.json.utf8.count
        return true
    }

    /// Nil for a call of a function. Arguments without `input` are themselves the input.
    private func customCall(_ call: ToolCall) -> JSONObject? {
        var call = call
        if Self.object(in: Array(call.arguments.utf8))?["input"] == nil {
            call.arguments = JSONValue(present: ["input": .string(call.arguments)]).json
        }
        return self.tools[call.name]?.completionCall(call)
    }

    /// JSON that is nested hundreds of levels deep cannot be encoded again.
    private static func object(in bytes: [UInt8]) -> JSONObject? {
        (try? JSON.decode(JSONValue.self, from: bytes)).flatMap {
            $0.depth <= AgentLimits.valueDepthMax ? $0.object : nil
        }
    }
}

extension JSONObject {
    fileprivate mutating func changeObject(_ name: String, _ change: (inout JSONObject) -> Void) {
        guard var object = self[name]?.object else { return }
        change(&object)
        self[name] = .object(object)
    }

    /// Changes the objects in the list with this name.
    fileprivate mutating func changeElements(of name: String, _ change: (inout JSONObject) -> Void) {
        guard var elements = self[name]?.array else { return }
        for index in elements.indices {
            guard var object = elements[index].object else { continue }
            change(&object)
            elements[index] = .object(object)
        }
        self[name] = .array(elements)
    }
}
