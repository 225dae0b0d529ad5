internal import MeshAPI
internal import MeshAgents
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshRuns

/// Turns a part of a run into the events of AG-UI.
struct AGUIEvents: Sendable {
    /// Begins the id of a call that the agent executes itself.
    static let ownCallPrefix = "tool_"

    private let part: RunPart
    private let call: ChatCall
    /// `threadId` and `runId`.
    private let names: JSONObject
    /// Begins the ids of new messages.
    private let stem: String
    /// What the client has, apart from the open texts. A snapshot of it withdraws text.
    private var messages: [JSONValue]
    private var open: [String: (id: String, text: String)] = [:]
    private var count = 0
    private var lastText = ""
    /// The calls that the client has, and those among them that have no result yet. Each is named by the key of its
    /// `CallID`, or by the key of its step if it is not a model's.
    private var announced: Set<String> = []
    private var unanswered: Set<String> = []
    /// Those among them whose arguments and result the client may see.
    private var shown: Set<String> = []
    /// The calls that the open questions are about, by the keys of their steps.
    private var asking: [String: String] = [:]
    private var callsClient = false
    /// The successor whose events are being read. Its step keys begin anew.
    private var successor: String?
    private var usage = Usage()
    /// The event is from before the part, so the client gets nothing of it.
    private var isMuted = false
    private var pending = ""

    init(_ part: RunPart, of call: ChatCall, names: JSONObject, stem: String, messages: [JSONValue]) {
        self.part = part
        self.call = call
        self.names = names
        self.stem = stem
        self.messages = messages
    }

    /// - Parameter isRepeat: the client may have had some of the events.
    mutating func write(to stream: inout EventStream, isRepeat: Bool) async throws {
        self.emit("RUN_STARTED", self.names.merging(["protocolVersion": "1.0"]) { $1 })
        if isRepeat { self.emit("MESSAGES_SNAPSHOT", ["messages": .array(self.messages)]) }
        let part = self.part
        let service = self.call.service
        do {
            try await self.flush(to: &stream)
            try await part.read(from: service, skipsAnswered: true) { event, isNew in
                self.isMuted = !isNew
                try await self.add(event)
                try await self.flush(to: &stream)
            }
        } catch {
            self.isMuted = false
            self.fail(HTTPFailure(unexpected: error))
            try await self.flush(to: &stream)
        }
    }

    private mutating func flush(to stream: inout EventStream) async throws {
        guard case let events = self.pending, !events.isEmpty else { return }
        self.pending = ""
        try await stream.write(events)
    }

    private mutating func emit(_ type: String, _ members: JSONObject) {
        guard !self.isMuted else { return }
        self.pending += "data: \(JSONValue.object(members.merging(["type": .string(type)]) { $1 }).json)\n\n"
    }

    private mutating func newID() -> String {
        self.count += 1
        return "\(self.stem)-\(self.count)"
    }

    private mutating func add(_ event: RunEvent) async throws {
        let key = event.body.step ?? ""
        let data = event.body.data
        switch event.kind {
        case .started where event.isOfSuccessor:
            self.successor = event.body.run
            self.announced = []
            self.unanswered = []
            self.shown = []
            self.asking = [:]
        case .chunk where self.call.hasTextOutput && !self.isMuted: self.add(text: data.text, of: key)
        case .reset:
            guard let withdrawn = self.open.removeValue(forKey: key) else { return }
            self.emit("TEXT_MESSAGE_END", ["messageId": .string(withdrawn.id)])
            self.endTexts()
            self.emit("MESSAGES_SNAPSHOT", ["messages": .array(self.messages)])
        case .step: try await self.add(step: data, key: key)
        case .inputRequired: self.finish(["outcome": ["type": "interrupt", "interrupts": [self.interrupt(data)]]])
        case .completed: self.complete(with: data["output"] ?? .null)
        case .canceled: self.finish(["outcome": ["type": "cancelled"]])
        case .failed: self.fail(HTTPFailure(ended: data, isShaped: false))
        default: break
        }
    }

    // MARK: Text

    private mutating func add(text: String, of key: String) {
        guard !text.isEmpty else { return }
        let id = self.open[key]?.id ?? self.newID()
        if self.open[key] == nil { self.emit("TEXT_MESSAGE_START", ["messageId": .string(id), "role": "assistant"]) }
        self.open[key, default: (id, "")].text += text
        self.emit("TEXT_MESSAGE_CONTENT", ["messageId": .string(id), "delta": .string(text)])
    }

    private mutating func endText(of key: String) {
        guard let (id, text) = self.open.removeValue(forKey: key) else { return }
        self.lastText = text
        self.messages.append(["id": .string(id), "role": "assistant", "content": .string(text)])
        self.emit("TEXT_MESSAGE_END", ["messageId": .string(id)])
    }

    private mutating func endTexts() { for key in self.open.keys.sorted() { self.endText(of: key) } }

    // MARK: Tools

    private func callID(ofStep key: String) -> String {
        Self.ownCallPrefix + digest(self.successor ?? self.part.run, key)
    }

    private mutating func add(step: JSONValue, key: String) async throws {
        let kind = step["kind"]?.string
        let hasEnded = step["ended"]?.string != nil
        let link = step["call"].flatMap { try? JSON.decode(CallLink.self, from: JSON.encode($0)) }
        let own = link.flatMap { $0.isPart == true ? nil : $0.id.key } ?? key
        if kind == "question" { self.asking[key] = hasEnded ? nil : link?.id.key }
        // A guardrail's classifier is no business of the user.
        if ["tool", "agent", "actor"].contains(kind), !key.hasSuffix(StepKey.classifierSuffix),
            !self.announced.contains(own)
        {
            self.announce(step["name"]?.text ?? "", step["arguments"]?.json ?? "{}", at: own)
        }
        guard hasEnded else { return }
        self.endText(of: key)
        if key == ClientRequest.step { self.callsClient = true }
        if !self.isMuted {
            self.usage = self.usage + ((try? JSON.decode(from: JSON.encode(step["usage"] ?? .null))) ?? Usage())
        }
        if kind == "model" {
            let run = try await self.call.service.run(self.successor ?? self.part.run)
            let reply = run.outcome(of: key).result
            let tools = ClientRequest(in: run.variables)?.tools.map(\.name) ?? []
            for (index, call) in (reply?["calls"]?.array ?? []).enumerated() {
                guard let name = call["name"]?.string, !tools.contains(name) else { continue }
                let step = CallID(step: key, index: index).key
                let isShown = reply?["isGuarded"] != true
                if isShown { self.shown.insert(step) }
                self.announce(name, isShown ? call["arguments"]?.text ?? "{}" : "{}", at: step)
            }
        } else if self.unanswered.contains(own) {
            let run = try await self.call.service.run(self.successor ?? self.part.run)
            let isShown = self.shown.contains(own)
            let error = step["error"]?[isShown ? "message" : "code"]?.string.map { "Error: \($0)" }
            // The Python package records a tool's result as JSON text in `typed`.
            let result = isShown ? run.outcome(of: key).result : nil
            let typed = result?["typed"]?.string.flatMap { try? JSON.decode(JSONValue.self, from: $0.utf8) }
            self.answer(own, with: error ?? (typed ?? result)?.text ?? "")
        } else if let link, key.hasSuffix(StepKey.approvalSuffix), step["answer"]?["input"] != true {
            self.answer(link.id.key, with: "Error: the call was not approved")
        }
    }

    private static func parent(of key: String) -> String { String(key[..<(key.lastIndex(of: "/") ?? key.startIndex)]) }

    private mutating func announce(_ name: String, _ arguments: String, at key: String) {
        self.announced.insert(key)
        self.unanswered.insert(key)
        self.announce(ToolCall(id: self.callID(ofStep: key), name: name, arguments: arguments))
    }

    private mutating func announce(_ call: ToolCall) {
        guard !self.isMuted else { return }
        let id = JSONValue.string(call.id)
        let message = JSONValue.string(self.newID())
        self.messages.append(["id": message, "role": "assistant", "toolCalls": [call.functionCall]])
        self.emit(
            "TOOL_CALL_START", ["toolCallId": id, "toolCallName": .string(call.name), "parentMessageId": message])
        self.emit(
            "TOOL_CALL_ARGS", ["toolCallId": id, "delta": .string(call.arguments.isEmpty ? "{}" : call.arguments)])
        self.emit("TOOL_CALL_END", ["toolCallId": id])
    }

    private mutating func answer(_ key: String, with content: String) {
        guard self.unanswered.remove(key) != nil, !self.isMuted else { return }
        let result: JSONObject = [
            "role": "tool", "toolCallId": .string(self.callID(ofStep: key)), "content": .string(content),
        ]
        let id = JSONValue.string(self.newID())
        self.messages.append(.object(result.merging(["id": id]) { $1 }))
        self.emit("TOOL_CALL_RESULT", result.merging(["messageId": id]) { $1 })
    }

    // MARK: Endings

    private func interrupt(_ question: JSONValue) -> JSONValue {
        let name = QuestionName(run: self.part.run, question: question["id"]?.text ?? "")
        var interrupt: JSONObject = ["id": .string(name.text), "reason": "input_required"]
        interrupt["message"] = question["prompt"]
        interrupt["responseSchema"] = question["schema"]?.object.map(JSONValue.object)
        interrupt["expiresAt"] = question["deadline"]?.string.map(JSONValue.string)
        if let step = question["step"]?.string, question["schema"]?["type"] == "boolean",
            question["run"]?.string == self.part.run,
            case let call = self.asking[step] ?? Self.parent(of: step), self.announced.contains(call)
        {
            interrupt["reason"] = "tool_call"
            interrupt["toolCallId"] = .string(self.callID(ofStep: call))
        }
        return .object(interrupt)
    }

    private mutating func complete(with output: JSONValue) {
        self.endTexts()
        // A client would take a call without a result for its own.
        for key in self.unanswered.sorted() { self.answer(key, with: "") }
        let text = self.callsClient ? output["text"]?.string ?? "" : output == .null ? "" : output.text
        if text != self.lastText { self.add(text: text, of: "") }
        self.endTexts()
        guard self.callsClient else { return self.finish(output == .null ? [:] : ["result": output]) }
        let calls = ToolCall.all(in: output)
        for call in calls { self.announce(call) }
        self.finish(["outcome": ["type": "success", "pendingToolCallIds": .array(calls.map { .string($0.id) })]])
    }

    private mutating func finish(_ members: JSONObject) {
        self.endTexts()
        var members = members.merging(self.names) { $1 }
        members["usage"] = [
            [
                "inputTokens": .integer(self.usage.tokensIn), "outputTokens": .integer(self.usage.tokensOut),
                "totalTokens": .integer(self.usage.tokensIn &+ self.usage.tokensOut),
            ]
        ]
        self.emit("RUN_FINISHED", members)
    }

    private mutating func fail(_ failure: HTTPFailure) {
        self.endTexts()
        self.emit(
            "RUN_ERROR", ["message": failure.openAIBody["error"]?["message"] ?? "", "code": .string(failure.code)])
    }
}
