internal import FoundationEssentials
internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshModels

/// A checked chat completion whose model is an agent. It is one durable run.
struct AgentCompletion: Sendable {
    private let service: AgentService
    private let model: String
    private let created = Int(Date.now.timeIntervalSince1970)
    private let start: RunStart
    private let isStreamed: Bool
    private let includesUsage: Bool
    /// A structured output may be repaired or cut out of the model's text, so it is sent only at the end.
    private let hasTextOutput: Bool

    init(_ request: RoutedRequest, model: String, agent: AgentContract, service: AgentService) throws {
        let body = (try? JSON.decode(JSONValue.self, from: request.body)) ?? .null
        let conversation = try CompletionMessages(body["messages"]?.array ?? [])
        let (messages, question) = (conversation.earlier, conversation.question)
        guard [nil, .some(.null), .some(.integer(1))].contains(body["n"]) else {
            throw MeshError(.invalidArgument, "an agent gives one answer, so 'n' must be 1")
        }
        guard let isStreamed = body["stream"].map({ $0 == .null ? false : $0.bool }) ?? .some(false) else {
            throw MeshError(.invalidArgument, "'stream' must be true or false")
        }
        let session = try request.text(.session)
        let earlier = SuppliedConversation(session == nil ? messages : messages.filter { $0.role == .system })
        let parsed =
            Self.isText(agent.inputSchema) ? nil : try? JSON.decode(JSONValue.self, from: question.content.utf8)
        var start = RunStart(
            agent: agent.name, input: parsed ?? .string(question.content),
            variables: earlier.variables, session: session)
        (start.files, start.earlierFiles) = (question.files ?? [], earlier.files)
        start.providerKey = try request.providerKey()
        self.start = start
        self.service = service
        self.model = model
        self.isStreamed = isStreamed
        self.includesUsage = body["stream_options"]?["include_usage"]?.bool == true
        self.hasTextOutput = Self.isText(agent.outputSchema)
    }

    private static func isText(_ schema: JSONValue) -> Bool {
        schema.object?.isEmpty == true || schema["type"]?.string == "string"
    }

    func response() async throws -> Response {
        guard self.isStreamed else { return try await self.whole() }
        try self.service.check(self.start)
        try await self.service.checkBudget()
        // The run starts inside the stream, which is never written for a caller that has already gone.
        return .eventStream { stream in
            do { try await self.write(to: &stream) } catch { try await stream.send(failure: error) }
        }
    }

    private func whole() async throws -> Response {
        let id = try await self.begin()
        let end = try await self.follow(id, streams: false) { _ in }
        let message: JSONValue = ["role": "assistant", "content": .string(end.text), "refusal": .null]
        let choice: JSONValue = [
            "index": 0, "message": message, "logprobs": .null, "finish_reason": .string(end.finishReason),
        ]
        return .json(self.object("chat.completion", run: id, choices: [choice], usage: end.usage))
    }

    private func write(to stream: inout EventStream) async throws {
        let id = try await self.begin()
        func chunk(_ delta: JSONValue, finish: JSONValue = .null) -> JSONValue {
            self.object(
                "chat.completion.chunk", run: id, choices: [["index": 0, "delta": delta, "finish_reason": finish]])
        }
        var hasBegun = false
        let end = try await self.follow(id, streams: self.hasTextOutput) { text in
            if !hasBegun { try await stream.send(data: chunk(["role": "assistant", "content": ""])) }
            hasBegun = true
            if !text.isEmpty { try await stream.send(data: chunk(["content": .string(text)])) }
        }
        if !end.text.isEmpty { try await stream.send(data: chunk(["content": .string(end.text)])) }
        try await stream.send(data: chunk([:], finish: .string(end.finishReason)))
        if self.includesUsage {
            try await stream.send(data: self.object("chat.completion.chunk", run: id, choices: [], usage: end.usage))
        }
        try await stream.write("data: [DONE]\n\n")
    }

    /// Not interrupted by a disconnect, which would leave a run whose id is unknown.
    private func begin() async throws -> String { try await Task { try await self.service.start(self.start) }.value }

    /// Reads the run to its end. If this call ends first, the run is canceled, unless it waits for a person.
    private func follow(
        _ id: String, streams: Bool, send: (String) async throws -> Void
    ) async throws -> RunAnswer.End {
        var answer = RunAnswer(run: id, streams: streams)
        do {
            try await send("")
            try await self.service.events(of: id).read { batch in
                for event in batch { if let text = try answer.add(event) { try await send(text) } }
            }
            guard let end = answer.end else { throw CancellationError() }
            return end
        } catch {
            // This task may be cancelled already.
            if answer.needsCancel { Task { _ = try? await self.service.cancel(id) } }
            throw error
        }
    }

    private func object(_ kind: String, run: String, choices: [JSONValue], usage: JSONValue = .null) -> JSONValue {
        [
            "id": .string("chatcmpl-" + run), "object": .string(kind), "created": .integer(self.created),
            "model": .string(self.model), "choices": .array(choices), "usage": usage,
        ]
    }
}

extension HTTPField.Name {
    fileprivate static let session = Self("Meshnode-Session") ?? .eTag
}
