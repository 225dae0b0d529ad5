package import MeshAPI
package import MeshJournal
package import MeshRuns

/// A span that has ended. Its names follow the OpenTelemetry conventions for generative AI.
package struct Span: Codable, Sendable {
    /// The longest text in an attribute, in Unicode scalars.
    private static let textMax = 8_192
    /// The most messages of a model's input in a span. The last ones are kept.
    private static let messagesMax = 32
    /// What a span and an attribute take beside their texts.
    private static let overheadBytes = (span: 256, attribute: 64)

    package var trace: String
    package var id: String
    package var parent: String?
    package var name: String
    /// Otherwise it is internal.
    package var isClient = false
    /// In milliseconds since 1970.
    package var start: UInt64
    package var end: UInt64
    /// Strings, numbers and lists of strings.
    package var attributes: [String: JSONValue] = [:]
    /// The status message of a span that failed.
    package var failure: String?

    /// The span of a run, or of one of its steps. Nil if the run is not traced.
    package init?(run: String, _ record: RunRecord, step: String? = nil, name: String, start: UInt64, end: UInt64) {
        guard let trace = record.trace, trace.isSampled, let id = trace.span(of: step) else { return nil }
        self.trace = trace.id
        self.id = id
        self.parent = step == nil ? trace.parent : trace.span
        self.name = name
        self.start = min(start, end)
        self.end = end
        self.set("gen_ai.agent.name", record.agent)
        self.set("gen_ai.conversation.id", record.session)
        self.set("user.id", record.tags?.user)
        self.set("meshnode.run.id", run)
        self.set("meshnode.step.key", step)
    }

    /// Roughly, for the limits of the queue and of a request.
    package var byteCount: Int {
        let own = Self.overheadBytes.span + (self.failure?.utf8.count ?? 0)
        return self.attributes.reduce(own) { $0 + Self.overheadBytes.attribute + ($1.value.string?.utf8.count ?? 0) }
    }

    mutating func set(_ name: String, _ text: String?) {
        self.attributes[name] = text.map { .string($0.clipped(to: Self.textMax)) }
    }

    /// A branch that has lost a race has not failed, nor has a wait whose time is up.
    mutating func set(ofStep error: AgentError?, withContent: Bool) {
        self.set(error, withContent: withContent)
        guard let error, error.has(.canceled) || error.has(.signalTimeout) || error.has(.questionExpired) else {
            return
        }
        self.failure = nil
    }

    /// An error's message may quote a prompt or a result, so it counts as content.
    mutating func set(_ error: AgentError?, withContent: Bool) {
        guard let error else { return }
        self.set("error.type", error.code)
        self.failure = withContent ? error.message : error.code
    }

    /// Makes this the span of an agent. Its usage includes that of its steps and children, so it has names of its own,
    /// which backends do not add to those of the steps.
    mutating func describeRun(_ record: RunRecord, _ end: RunEnd, usage: Usage) {
        self.set("gen_ai.operation.name", "invoke_agent")
        self.set("gen_ai.provider.name", "meshnode")
        self.set("meshnode.run.status", end.status.rawValue)
        self.attributes["meshnode.run.attempts"] = .integer(record.attempts)
        self.attributes["meshnode.run.input_tokens"] = .integer(usage.tokensIn)
        self.attributes["meshnode.run.output_tokens"] = .integer(usage.tokensOut)
        self.attributes["meshnode.run.cost"] = .number(usage.bounded.cost)
    }

    /// Makes this the span of a model call, a tool call or another step.
    package mutating func describeStep(
        _ start: StepStart, _ end: StepEnd, _ notes: StepActivity.Notes, withContent: Bool
    ) {
        self.set("meshnode.step.kind", start.kind.rawValue)
        self.set("meshnode.worker.node", start.node)
        self.set(ofStep: end.error, withContent: withContent)
        self.set("gen_ai.request.model", notes.model)
        self.set("gen_ai.provider.name", notes.provider)
        self.set("meshnode.model.provider", notes.provider)
        if let usage = end.usage?.bounded {
            self.attributes["gen_ai.usage.input_tokens"] = .integer(usage.tokensIn)
            self.attributes["gen_ai.usage.output_tokens"] = .integer(usage.tokensOut)
            self.attributes["meshnode.usage.cost"] = .number(usage.cost)
            // Backends know the tokens written to a cache by either name.
            for (name, part, whole) in [
                ("cache_read.input", end.usage?.tokensCached, usage.tokensIn),
                ("cache_write.input", end.usage?.tokensCacheWrite, usage.tokensIn),
                ("cache_creation.input", end.usage?.tokensCacheWrite, usage.tokensIn),
                ("reasoning.output", end.usage?.tokensReasoning, usage.tokensOut),
            ] { self.attributes["gen_ai.usage.\(name)_tokens"] = part.map { .integer(min(max(0, $0), whole)) } }
        }
        if let search = notes.search { self.describe(search, withContent: withContent) }
        if start.kind == .tool {
            self.name = "execute_tool " + (start.name ?? start.key)
            self.set("gen_ai.operation.name", "execute_tool")
            self.set("gen_ai.tool.name", start.name ?? start.key)
            self.set("gen_ai.tool.type", "function")
            self.set("gen_ai.tool.call.id", notes.toolCallID)
            guard withContent else { return }
            self.set("gen_ai.tool.call.arguments", notes.toolArguments ?? start.arguments?.json)
            self.set("gen_ai.tool.call.result", end.result?.value.text)
        } else if let model = notes.model, notes.provider != nil {
            self.name = "chat " + model.clipped(to: AgentLimits.modelNameLengthMax)
            self.isClient = true
            self.set("gen_ai.operation.name", "chat")
            self.set("server.address", notes.host)
            self.attributes["gen_ai.response.finish_reasons"] = notes.finishReason.map { .array([.string($0)]) }
            self.set(input: notes.messages, output: notes.reply, finishReason: notes.finishReason ?? "error")
        }
    }

    private mutating func describe(_ search: StepActivity.Search, withContent: Bool) {
        self.set("gen_ai.operation.name", "retrieval")
        self.set("gen_ai.data_source.id", search.source)
        guard withContent else { return }
        self.set("gen_ai.retrieval.query.text", search.query)
        let documents = search.found.prefix(Self.messagesMax).map { id, score, content -> JSONValue in
            ["id": .string(id), "score": .number(score), "content": .string(content.clipped(to: Self.textMax))]
        }
        self.attributes["gen_ai.retrieval.documents"] = .string(JSONValue.array(documents).json)
    }

    /// The conventions want messages as JSON. Texts are shortened inside it, so that it stays valid.
    mutating func set(input: [ChatMessage]?, output: ChatMessage?, finishReason: String) {
        if let input {
            let messages = input.suffix(Self.messagesMax).map { JSONValue.object(Self.fields(of: $0)) }
            self.attributes["gen_ai.input.messages"] = .string(JSONValue.array(messages).json)
        }
        guard let output else { return }
        var fields = Self.fields(of: output)
        fields["finish_reason"] = .string(finishReason)
        self.attributes["gen_ai.output.messages"] = .string(JSONValue.array([.object(fields)]).json)
    }

    private static func fields(of message: ChatMessage) -> [String: JSONValue] {
        func text(_ text: String) -> JSONValue { .string(text.clipped(to: Self.textMax)) }
        var parts: [JSONValue] = []
        if let id = message.toolCallID {
            parts.append(["type": "tool_call_response", "id": text(id), "response": text(message.content)])
        } else if !message.content.isEmpty {
            parts.append(["type": "text", "content": text(message.content)])
        }
        for call in message.toolCalls ?? [] {
            parts.append([
                "type": "tool_call", "id": text(call.id), "name": text(call.name), "arguments": text(call.arguments),
            ])
        }
        return ["role": .string(message.role.rawValue), "parts": .array(parts)]
    }
}
