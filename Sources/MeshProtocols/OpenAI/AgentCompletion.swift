internal import FoundationEssentials
internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshRuns

/// A checked chat completion whose model is an agent. It is a part of a durable run.
struct AgentCompletion: Sendable {
    private let call: ChatCall
    private let model: String
    private let created = Int(wallClock() / 1_000)
    private let isStreamed: Bool
    private let includesUsage: Bool
    private let stops: StopSequences
    private let headers: HTTPFields

    init(_ request: RoutedRequest, model: String, agent: AgentContract, service: AgentService) async throws {
        var parameters = try Parameters(request.body, isLenient: true)
        var call = try ChatCall(request, agent: agent, service: service)
        call.start.failsFast = true
        call.start.acceptsPartial = true
        call.start.isUnstored = try parameters.flag("store") == false
        try call.readTokenLimit(named: ["max_tokens", "max_completion_tokens"], &parameters)
        self.stops = try StopSequences(parameters.take("stop"))
        _ = try parameters.take("model")
        guard try parameters.take("n") ?? 1 == 1 else {
            throw MeshError(.invalidArgument, "an agent gives one answer, so 'n' must be 1")
        }
        guard let isStreamed = (try parameters.take("stream") ?? false).bool else {
            throw MeshError(.invalidArgument, "'stream' must be true or false")
        }
        self.includesUsage = try parameters.take("include_usage", of: "stream_options") == true
        try call.readUser(&parameters)
        try call.readSession(of: request, &parameters)
        try call.readTools(&parameters, into: ClientTools(of: [.function, .custom]))
        try call.readToolChoice(&parameters)
        try call.read(format: parameters.take("response_format"), named: "response_format", &parameters)
        let list = try parameters.take("messages")?.array ?? []
        // Clients that send every message also use a session in the body, to group their requests.
        if call.start.session != nil, request.headers[.sessionName] == nil,
            list.count(where: { $0["role"] == "user" }) > 1
        {
            call.client.hasHistory = true
        }
        call.mayEndWithAnswer = true
        try await call.read(
            list.enumerated().map { try ChatMessage($1, at: "messages[\($0)]", isLast: $0 == list.count - 1) })
        self.call = call
        self.model = model
        self.isStreamed = isStreamed
        self.headers = parameters.headers
    }

    func response() async throws -> Response {
        let answered = try await self.call.answerQuestion()
        guard self.isStreamed else { return try await self.whole(self.call.begin(unless: answered)) }
        if answered == nil { try await self.call.check() }
        // The run starts inside the stream, which is never written for a caller that has already gone.
        return .eventStream(headers: self.headers) { stream in
            do { try await self.write(self.call.begin(unless: answered), to: &stream) } catch {
                try await stream.send(failure: error)
            }
        }
    }

    private func whole(_ part: RunPart) async throws -> Response {
        let (end, usage) = try await self.follow(part, streams: false) { _ in }
        var message: JSONObject = ["role": "assistant", "content": .string(end.text), "refusal": .null]
        if !end.calls.isEmpty {
            message["tool_calls"] = .array(end.calls.map { .object(self.call.tools[$0.name].completionCall($0)) })
            if end.text.isEmpty { message["content"] = .null }
        }
        let choice: JSONValue = [
            "index": 0, "message": .object(message), "logprobs": .null, "finish_reason": Self.finishReason(end),
        ]
        return .json(
            self.object("chat.completion", run: part.run, choices: [choice], usage: usage), headers: self.headers)
    }

    private func write(_ part: RunPart, to stream: inout EventStream) async throws {
        func chunk(_ delta: JSONValue, finish: JSONValue = .null) -> JSONValue {
            self.object(
                "chat.completion.chunk", run: part.run,
                choices: [["index": 0, "delta": delta, "finish_reason": finish]])
        }
        var hasBegun = false
        let (end, usage) = try await self.follow(part, streams: self.call.hasTextOutput) { piece in
            if !hasBegun { try await stream.send(data: chunk(["role": "assistant", "content": ""])) }
            hasBegun = true
            switch piece {
            case .text(""): break
            case .text(let text): try await stream.send(data: chunk(["content": .string(text)]))
            case .reasoning(let text):
                try await stream.send(data: chunk(["content": "", "reasoning_content": .string(text)]))
            case .silence: try await stream.send(data: chunk(["content": ""]))
            }
        }
        if !end.text.isEmpty { try await stream.send(data: chunk(["content": .string(end.text)])) }
        for (index, call) in end.calls.enumerated() {
            var members = self.call.tools[call.name].completionCall(call)
            members["index"] = .integer(index)
            try await stream.send(data: chunk(["tool_calls": [.object(members)]]))
        }
        try await stream.send(data: chunk([:], finish: Self.finishReason(end)))
        if self.includesUsage {
            try await stream.send(data: self.object("chat.completion.chunk", run: part.run, choices: [], usage: usage))
        }
        try await stream.write("data: [DONE]\n\n")
    }

    /// Reads the part to its end. If this call ends first, the run is canceled, unless it waits for a person.
    private func follow(
        _ part: RunPart, streams: Bool, send: (RunAnswer.Piece) async throws -> Void
    ) async throws -> (end: RunAnswer.End, usage: JSONValue) {
        var answer = RunAnswer(run: part.run, streams: streams)
        answer.asksInProse = !self.call.needsStructure
        answer.isShaped = self.call.shapesModelRequest
        answer.showsReasoning = self.isStreamed
        answer.hasTokenLimit = self.call.client.tokensMax != nil
        answer.deletesRun = self.call.start.isUnstored
        var stops = self.stops
        do {
            try await send(.text(""))
            var end = try await answer.read(part, from: self.call.service, skipsAnswered: true) { piece in
                guard case .text(let text) = piece else { return try await send(piece) }
                // A stream needs events also while it gets no text.
                let taken = stops.take(text, isLast: false)
                try await send(stops.hasStopped && taken.isEmpty ? .silence : .text(taken))
            }
            // The client's next message can answer a question only if it has all of it.
            end.text =
                end.question == nil ? stops.take(end.text, isLast: true) : stops.take("", isLast: true) + end.text
            if stops.hasStopped { end.isTruncated = false }
            let usage = answer.usage
            return (
                end,
                [
                    "prompt_tokens": .integer(usage.tokensIn), "completion_tokens": .integer(usage.tokensOut),
                    "total_tokens": .integer(usage.tokensIn &+ usage.tokensOut), "cost": .number(usage.cost),
                ]
            )
        } catch {
            // This task may be cancelled already.
            if answer.needsCancel, !part.isRepeated { Task { _ = try? await self.call.service.cancelIfOpen(part.run) } }
            throw error
        }
    }

    private static func finishReason(_ end: RunAnswer.End) -> JSONValue {
        end.calls.isEmpty ? end.isTruncated ? "length" : "stop" : "tool_calls"
    }

    private func object(_ kind: String, run: String, choices: [JSONValue], usage: JSONValue = .null) -> JSONValue {
        [
            "id": .string("chatcmpl-" + run), "object": .string(kind), "created": .integer(self.created),
            "model": .string(self.model), "choices": .array(choices), "usage": usage,
        ]
    }
}
