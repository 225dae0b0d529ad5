internal import HTTPTypes
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

/// A response of the Responses API: a part of a run. All that it shows is stored in that run.
struct AgentResponse: Sendable {
    /// What the run's context keeps of the request. A stored format.
    struct Settings: Codable, Sendable {
        static let variable = "_response"

        /// The members that the response repeats.
        var echo: [String: JSONValue]
        /// The text is that of a stream, which has more than the output.
        var streams: Bool
        /// See `HTTPFailure.init(ended:isShaped:)`.
        var isShaped: Bool
        /// The declarations of the tools that the conversation has added to those in `echo`.
        var addedTools: [JSONValue]?
        /// The model is a served one, and not an agent.
        var isServed: Bool?

        var isBackground: Bool { self.echo["background"] == true }

        private enum CodingKeys: String, CodingKey {
            case echo, streams
            case isShaped = "shaped"
            case addedTools = "added_tools"
            case isServed = "served"
        }

        var tools: ClientTools {
            var tools = ClientTools(limit: ClientTools.servedLimit)
            var parameters = Parameters()
            let entries = (self.echo["tools"]?.array ?? []) + (self.addedTools ?? [])
            try? tools.read(ClientTools.List(entries: entries, place: "", replaces: true), &parameters)
            return tools
        }
    }

    /// How a response has ended.
    struct Outcome {
        /// Nil if the response shows none.
        var reasoning: ResponseReasoning?
        var text = ""
        var calls: [ToolCall] = []
        var isTruncated = false
        var usage = Usage()
        var failure: HTTPFailure?

        var hasMessage: Bool { !self.text.isEmpty || self.calls.isEmpty && self.failure == nil }

        var status: String {
            self.failure.map { $0.code == "canceled" ? "cancelled" : "failed" }
                ?? (self.isTruncated && self.calls.isEmpty ? "incomplete" : "completed")
        }
    }

    let service: AgentService
    let part: RunPart
    let settings: Settings
    let created: Int
    /// Otherwise a question is an error, as for a caller that waits for JSON.
    var asksInProse = true
    /// The journal has no reasoning, so only the request that starts a response can show it.
    var reasoningForm: ResponseReasoning.Form?

    /// Ends the ids of the response and of its items.
    var suffix: String { self.part.run + (self.part.after.map { "_" + $0 } ?? "") }

    /// Throws 404 unless the caller may see a stored response with this id.
    static func find(_ id: String, _ service: AgentService) async throws -> (
        response: AgentResponse, run: RunHistory, hasEnded: Bool
    ) {
        let missing = MeshError(
            .notFound, "there is no response '\(id.prefix(64))'",
            hint: "a response expires with its run, and one with store=false cannot be read")
        let names = id.split(separator: "_").map(String.init)
        guard 2...3 ~= names.count, names[0] == "resp" else { throw missing }
        let (part, run): (RunPart, RunHistory)
        part = RunPart(run: names[1], after: names.dropFirst(2).first)
        do { run = try await service.run(part.run) } catch let error as MeshError where error.code == .notFound {
            throw missing
        }
        let questions = try await service.questions.questionsAsked(by: run).map(\.id)
        guard let json = run.variables[Settings.variable],
            let settings = try? JSON.decode(Settings.self, from: JSON.encode(json)), settings.echo["store"] != false,
            part.after.map(questions.contains) ?? true
        else { throw missing }
        let response = AgentResponse(service: service, part: part, settings: settings, created: run.createdAt)
        let current = try await service.continuations.current(run)
        return (response, run, current.status.isFinal || questions.last != part.after)
    }

    /// Without text yet. Nil if the response shows no reasoning.
    var emptyReasoning: ResponseReasoning? {
        self.reasoningForm.map { ResponseReasoning(form: $0, id: ResponseReasoning.idPrefix + self.suffix) }
    }

    /// Waits for the end, and passes on the text as it comes. The run's own failure is an outcome.
    ///
    /// - Parameter owns: the run is canceled if this call ends first.
    func outcome(owns: Bool = false, send: (RunAnswer.Piece) async throws -> Void = { _ in }) async throws -> Outcome {
        var answer = RunAnswer(run: self.part.run, streams: self.settings.streams)
        var outcome = Outcome()
        answer.isShaped = self.settings.isShaped
        answer.asksInProse = self.asksInProse
        answer.hasTokenLimit = self.settings.echo["max_output_tokens"]?.integer != nil
        answer.deletesRun = owns && self.settings.echo["store"] == false
        answer.showsReasoning = self.reasoningForm != nil
        var reasoning = self.emptyReasoning
        do {
            try await send(.text(""))
            let end = try await answer.read(self.part, from: self.service, skipsAnswered: false) { piece in
                switch piece {
                case .text(let text): outcome.text += text
                // Items follow each other, so reasoning that comes after the message has begun has no place.
                case .reasoning where !outcome.text.isEmpty: return try await send(.silence)
                case .reasoning(let text): reasoning?.text += text
                case .silence: break
                }
                try await send(piece)
            }
            outcome.text += end.text
            outcome.calls = end.calls
            outcome.isTruncated = end.isTruncated
            try await send(.text(end.text))
        } catch let failure as HTTPFailure where !answer.needsCancel {
            outcome.failure = failure
        } catch {
            // This task may be cancelled already.
            if owns, answer.needsCancel, !self.part.isRepeated {
                Task { _ = try? await self.service.cancelIfOpen(self.part.run) }
            }
            throw error
        }
        if reasoning?.text.isEmpty == false { outcome.reasoning = reasoning }
        outcome.usage = answer.usage
        // Clients compact by the input's size, which a repeated request, as after an invalid call, must not multiply.
        if self.settings.isServed == true {
            outcome.usage.tokensIn = answer.lastUsage.tokensIn
            outcome.usage.tokensCached = answer.lastUsage.tokensCached
            outcome.usage.tokensCacheWrite = answer.lastUsage.tokensCacheWrite
        }
        return outcome
    }

    // MARK: JSON

    func json(status: String) -> JSONObject {
        JSONObject(self.settings.echo).merging([
            "id": .string("resp_" + self.suffix), "object": "response", "created_at": .integer(self.created),
            "status": .string(status), "output": [], "error": .null, "incomplete_details": .null, "usage": .null,
        ]) { $1 }
    }

    func json(_ outcome: Outcome) -> JSONValue {
        var json = self.json(status: outcome.status)
        let usage = outcome.usage
        json["output"] = .array(self.items(of: outcome))
        json["usage"] = [
            "input_tokens": .integer(usage.tokensIn), "output_tokens": .integer(usage.tokensOut),
            "total_tokens": .integer(usage.tokensIn &+ usage.tokensOut), "cost": .number(usage.cost),
            "input_tokens_details": [
                "cached_tokens": .integer(usage.tokensCached ?? 0),
                "cache_write_tokens": .integer(usage.tokensCacheWrite ?? 0),
            ],
            "output_tokens_details": ["reasoning_tokens": .integer(usage.tokensReasoning ?? 0)],
        ]
        if outcome.status == "incomplete" { json["incomplete_details"] = ["reason": "max_output_tokens"] }
        if let failure = outcome.failure, outcome.status == "failed" {
            // OpenAI's codes are a closed set, so the run's own is the type.
            var code: JSONValue =
                failure.status.code == 429
                ? "rate_limit_exceeded" : failure.status.code < 500 ? "invalid_prompt" : "server_error"
            // OpenAI sends this one too, and clients compact their conversation only for it.
            if failure.code == "context_length_exceeded" { code = .string(failure.code) }
            json["error"] = [
                "code": code, "type": .string(failure.code), "message": failure.openAIBody["error"]?["message"] ?? "",
            ]
        }
        return .object(json)
    }

    func items(of outcome: Outcome) -> [JSONValue] {
        let status = outcome.status == "completed" ? "completed" : "incomplete"
        let tools = outcome.calls.isEmpty ? ClientTools() : self.settings.tools
        let calls = outcome.calls.enumerated().map { index, call -> JSONValue in
            let tool = tools[call.name]
            let own: JSONObject = [
                "type": .string(tool.kind.callType), "id": .string("fc_\(self.suffix)-\(index)"),
                "call_id": .string(call.id), "status": "completed",
            ]
            return .object(own.merging(tool.members(of: call)) { own, _ in own })
        }
        let reasoning = outcome.reasoning.map { [$0.item(status: "completed")] } ?? []
        let message = outcome.hasMessage ? [self.message([Self.textPart(outcome.text)], status: status)] : []
        return reasoning + message + calls
    }

    func message(_ content: [JSONValue], status: String) -> JSONValue {
        [
            "type": "message", "id": .string("msg_" + self.suffix), "role": "assistant", "status": .string(status),
            "content": .array(content),
        ]
    }

    static func textPart(_ text: String) -> JSONValue {
        ["type": "output_text", "text": .string(text), "annotations": [], "logprobs": []]
    }
}
