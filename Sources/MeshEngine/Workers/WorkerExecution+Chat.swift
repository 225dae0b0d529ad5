internal import MeshAPI

// The frame `chat`: a model step that the node executes for a worker.
extension WorkerExecution {
    /// The step's result. A stored format, like `JournalEntry`.
    private struct Reply: Encodable {
        var provider: String
        var model: String
        var text: String
        var calls: [ToolCall]?
        var reasoning: Reasoning?

        private enum CodingKeys: String, CodingKey { case provider, model, text, calls, reasoning }
    }

    private static let callsMax = 64
    private static let toolsMax = 128

    func chat(_ frame: WorkerFrame.Chat, key: String) async throws -> NodeFrame.Answer? {
        let end = try await self.attempt.execute(StepStart(frame, key: key), mode: .lazy) { step in
            let reply = try await self.reply(to: frame, in: step)
            step.count(reply.usage)
            guard reply.toolCalls.count <= Self.callsMax else {
                throw AgentError(
                    .tooManyToolCalls,
                    "\(reply.provider) asked for \(reply.toolCalls.count) tool calls at once; the limit is \(Self.callsMax)"
                )
            }
            guard !reply.isTruncated || !reply.text.isEmpty || !reply.toolCalls.isEmpty else {
                throw AgentError(
                    .modelTruncated,
                    "\(reply.provider) model '\(reply.model)' reached its token limit before it answered",
                    hint: "raise max_tokens, or the model's context if the conversation nearly fills that")
            }
            return JSONValue(
                encoding: Reply(
                    provider: reply.provider, model: reply.model, text: reply.text,
                    calls: reply.toolCalls.isEmpty ? nil : reply.toolCalls, reasoning: reply.reasoning))
        }
        return NodeFrame.Answer(end)
    }

    /// While the request exceeds the model's context, it loses the older half of the session's exchanges.
    private func reply(to frame: WorkerFrame.Chat, in step: RunStep) async throws -> ChatReply {
        let model = try self.attempt.service.engine.service(forOwnerOf: self.attempt.record).model(named: frame.model)
        var request = try await self.request(for: frame)
        let (given, streams) = (request.messages, frame.stream == true)
        let instructions = given.prefix { $0.role == .system }
        let count = max(0, frame.history ?? 0)
        var earlier = count == 0 ? [] : try await self.run.history(lastExchanges: count)[...]
        let system = count == 0 ? Array(instructions) : self.run.instructions(after: Array(instructions))
        @Sendable func retry(because reason: String, after pause: Duration) {
            step.reset()
            step.progress(["retry": .string(reason), "after_ms": .integer(Int(clamping: pause.wholeMilliseconds))])
        }
        while true {
            request.messages = system + earlier + given.dropFirst(instructions.count)
            do {
                return try await model.chat(request) { event in
                    switch event {
                    case .text(let text): if streams { step.chunk(text) }
                    case .reasoning(let text): if streams { step.reasoning(text) }
                    case .reset: step.reset()
                    case .retry(let reason, let pause): retry(because: reason, after: pause)
                    }
                }
            } catch let error as AgentError where error.has(.modelContextLength) && !earlier.isEmpty {
                earlier = earlier.suffix(earlier.count / 2).drop { $0.role != .user }
                let reason = "the model's context has no room for the session's oldest messages"
                retry(because: reason, after: .zero)
                StepActivity.current?.warn(reason)
            }
        }
    }

    private func request(for frame: WorkerFrame.Chat) async throws -> ChatRequest {
        let tools = frame.tools ?? []
        guard !frame.messages.isEmpty, tools.count <= Self.toolsMax else {
            throw AgentError(.invalidArgument, "a model call has at least 1 message and at most \(Self.toolsMax) tools")
        }
        try JSONValue.array(frame.messages + tools.map(\.parameters) + [frame.schema ?? .null])
            .checkSize(as: "the request to the model")
        var (messages, attached) = ([ChatMessage](), Set<JSONValue>())
        for json in frame.messages {
            var message = try Self.message(json)
            for position in json["attach"]?.array ?? [] {
                guard let index = position.integer, self.run.files.indices.contains(index),
                    attached.insert(position).inserted
                else {
                    throw AgentError(.invalidArgument, "'attach' lists positions of the input's files, each once")
                }
                var file = self.run.files[index]
                file.bytes = try await self.run.bytes(of: file)
                message.files = (message.files ?? []) + [file]
            }
            messages.append(message)
        }
        var request = ChatRequest(
            messages: messages,
            tools: tools.map {
                ToolDescription(name: $0.name, description: $0.description ?? "", parameters: $0.parameters)
            },
            responseSchema: tools.isEmpty ? frame.schema : nil)
        request.parameters["temperature"] = frame.temperature.map(JSONValue.number)
        request.parameters["max_tokens"] = frame.tokensMax.map(JSONValue.integer)
        request.providerKey = try await self.run.providerKey()
        return request
    }

    private static func message(_ json: JSONValue) throws -> ChatMessage {
        var message: ChatMessage
        do { message = try JSON.decode(from: JSON.encode(json)) } catch {
            throw AgentError(.invalidArgument, "a message to the model is invalid: \(describe(decodingError: error))")
        }
        // A worker must not refer to the blobs of other runs.
        message.files = nil
        // Requests embed the arguments, and JSON that is nested hundreds of levels deep cannot be encoded.
        message.toolCalls = message.toolCalls?.map { call in
            let depth = (try? JSON.decode(JSONValue.self, from: call.arguments.utf8))?.depth ?? 0
            return depth > AgentLimits.valueDepthMax ? ToolCall(id: call.id, name: call.name, arguments: "{}") : call
        }
        return message
    }
}
