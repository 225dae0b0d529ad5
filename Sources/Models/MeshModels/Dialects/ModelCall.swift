internal import MeshAPI
internal import MeshCore
internal import MeshRuns

/// One call of one model. It turns the conversation into a request, and changes that when the server refuses it.
struct ModelCall: Sendable {
    /// What is sent, and how the response is read.
    struct Request: Sendable {
        let provider: any Provider
        /// Nil for a model that the mesh serves.
        let endpoint: Endpoint?
        let body: [String: JSONValue]
        /// Names the model and its API in `Reasoning`.
        let origin: String
        let messages: [ChatMessage]
        let tools: [ToolDescription]
        /// If Ollama answers, the request is sent again to its own API.
        let avoidsOllama: Bool
        /// What the request lacks of the definition or the conversation.
        let warnings: [String]
        /// The server has called the reasoning of the messages before this index stale.
        let staleReasoningEnd: Int?
        /// As in `ChatReply`.
        let hasLostReasoning: Bool

        /// The images, documents and recordings in the body.
        var files: [ChatFile] { self.messages.flatMap { $0.files ?? [] } }
    }

    private static let correctionsMax = 2
    /// Every model of Anthropic allows this many output tokens.
    private static let tokensMin = 4_096

    private let candidate: ModelCandidate
    private var chat: ChatRequest
    var dialect: Dialect
    /// Holds for this conversation only, which leaves little room for the answer.
    private var tokensLeft: Int?
    private var corrections = 0
    private let knewOfBinding: Bool

    init(_ chat: ChatRequest, to candidate: ModelCandidate) {
        self.candidate = candidate
        self.chat = chat
        self.dialect = candidate.dialect.current
        self.knewOfBinding = self.dialect.quirks.contains(.boundReasoning)
        if self.namesLimit { self.dialect.quirks.remove(.otherLimitName) }
    }

    /// `otherLimitName` is relative to the definition's name for the limit, which this call may have replaced.
    private var namesLimit: Bool { self.chat.parameters["max_completion_tokens"] != nil }

    /// What also holds for other calls. One caller's wrong parameter must not change the requests of the others.
    var learned: Dialect {
        var dialect = self.dialect
        dialect.omitted.subtract(self.chat.parameters.keys.filter { $0 != "temperature" })
        if self.namesLimit { dialect.quirks.remove(.otherLimitName) }
        return dialect
    }

    /// Throws if the model cannot take a file of the last user's message.
    func request() throws(AgentError) -> Request {
        var provider = self.candidate.provider
        var endpoint = self.candidate.endpoint
        var warnings: [String] = []
        var parameters = self.parameters(warnings: &warnings)
        let quirks = self.dialect.quirks
        if quirks.contains(.ollamaBehindProxy) {
            warnings.append(
                "\(self.candidate.label) is Ollama, whose chat completions drop what exceeds the context without "
                    + "an error; let the node reach its /api/chat")
        } else if quirks.contains(.ollamaAPI) {
            provider = OllamaProvider()
            parameters = OllamaProvider.parameters(fromOpenAI: parameters)
            endpoint = endpoint.map {
                $0.replacingPath(provider.chatPath(below: String($0.directory.dropLast("/chat/completions".count))))
            }
        }
        if quirks.contains(.responsesAPI), case .chatCompletions(let chat) = provider.api, let url = endpoint {
            provider = ResponsesProvider(server: chat)
            endpoint = ResponsesProvider.endpoint(beside: url)
        }
        let place = "\(endpoint?.location ?? "") \(self.candidate.model)"
        let origin = String(sipHash24(place.utf8, key: (0, 0)), radix: 16)
        var chat = self.chat
        chat.messages = try self.messages(for: provider, origin: origin, warnings: &warnings)
        let lost =
            quirks.contains(.boundReasoning) ? BoundReasoning.removeStale(from: &chat.messages, tools: chat.tools) : nil
        // With recalled memory every turn loses the thinking of the previous one, which is worth only one warning.
        let isLossNew = lost.map { $0 > self.question || !self.knewOfBinding } ?? false
        if chat.requiresTool, !self.dialect.omitted.contains("tool_choice"), provider.api != .ollama {
            // Anthropic refuses a forced call together with thinking.
            let isAnthropic = provider.api == .anthropic
            if !isAnthropic || parameters["thinking"] ?? .null == .null {
                parameters["tool_choice"] = isAnthropic ? ["type": "any"] : "required"
            }
        }
        let streams = parameters.removeValue(forKey: "stream") != false && !quirks.contains(.withoutStreaming)
        if provider.api == .ollama, parameters["num_ctx"] ?? parameters["options"]?["num_ctx"] == nil {
            parameters["num_ctx"] = self.candidate.windowTokens.map(JSONValue.integer)
        }
        if self.candidate.getsCacheBreakpoints, provider.api != .ollama, parameters[CacheBreakpoints.field] == nil {
            parameters[CacheBreakpoints.field] = CacheBreakpoints.standard
        }
        var offered = chat
        offered.tools = chat.tools.map { self.offered($0, to: provider, warnings: &warnings) }
        var body = provider.body(of: offered, model: self.candidate.model, parameters: parameters, quirks: quirks)
        if self.candidate.takesCacheKey, parameters["prompt_cache_key"] == nil {
            body["prompt_cache_key"] = chat.cacheKey.map(JSONValue.string)
        }
        if !streams { (body["stream"], body["stream_options"]) = (false, nil) }
        return Request(
            provider: provider, endpoint: endpoint, body: body, origin: origin, messages: chat.messages,
            tools: chat.tools, avoidsOllama: endpoint != nil && !quirks.contains(.ollamaBehindProxy),
            warnings: warnings,
            staleReasoningEnd: self.staleReasoningEnd, hasLostReasoning: isLossNew)
    }

    /// A strict tool gets a schema that the provider takes, or is offered as an ordinary tool.
    private func offered(_ tool: ToolDescription, to provider: any Provider, warnings: inout [String])
        -> ToolDescription
    {
        guard tool.isStrict else { return tool }
        var offered = tool
        var reason = "it has refused that mode"
        if !self.dialect.quirks.contains(.withoutStrictTools) {
            guard let rules = provider.strictRules else { return tool }
            do throws(StrictSchema.Obstacle) {
                offered.parameters = try StrictSchema(rules: rules, root: tool.parameters).fitted()
                return offered
            } catch {
                reason = "that mode cannot describe \(error.feature)"
            }
        }
        warnings.append("\(self.candidate.label) gets the tool '\(tool.name)' without strict, since \(reason)")
        offered.isStrict = false
        return offered
    }

    /// The index of the last user's message.
    private var question: Int { self.chat.messages.dropLast(self.corrections).lastIndex { $0.role == .user } ?? 0 }

    private var staleReasoningEnd: Int? {
        if self.dialect.quirks.contains(.withoutReasoning) { return self.chat.messages.count }
        return self.dialect.quirks.contains(.withoutEarlierReasoning) ? self.question : nil
    }

    /// Those of the definition, with the caller's limit where that is lower. A budget for thinking comes on top of it.
    private var limitedParameters: [String: JSONValue] {
        var parameters = self.candidate.parameters
        guard let asked = self.chat.tokensMax else { return parameters }
        let limit = asked &+ (parameters["thinking"]?["budget_tokens"]?.integer ?? 0)
        let named = ModelCandidate.limitNames.filter { parameters[$0]?.integer != nil }
        for name in named.isEmpty ? ["max_tokens"] : named {
            let own = parameters[name]?.integer ?? 0
            parameters[name] = .integer(own > 0 ? min(own, limit) : limit)
        }
        return parameters
    }

    /// A null removes a field from the body.
    private func parameters(warnings: inout [String]) -> [String: JSONValue] {
        var parameters = self.limitedParameters
        if self.dialect.quirks.contains(.otherLimitName), case .chatCompletions = self.candidate.provider.api {
            let old = parameters["max_tokens"]
            let new = parameters["max_completion_tokens"]
            (parameters["max_tokens"], parameters["max_completion_tokens"]) =
                old == nil ? (new, nil) : (nil, new ?? old)
        }
        if let limit = self.tokensLeft ?? self.dialect.tokensMax {
            parameters["max_tokens"] = .integer(min(limit, parameters["max_tokens"]?.integer ?? limit))
        }
        for name in self.dialect.omitted.sorted() + (self.dialect.quirks.contains(.withoutThinking) ? ["thinking"] : [])
        {
            guard parameters.updateValue(.null, forKey: name) != nil else { continue }
            warnings.append("\(self.candidate.label) refuses the parameter '\(name)', so it is left out")
        }
        return parameters
    }

    /// Leaves only this model's reasoning, and only the files that it can take.
    private func messages(for provider: any Provider, origin: String, warnings: inout [String]) throws(AgentError)
        -> [ChatMessage]
    {
        var messages = self.chat.messages
        let quirks = self.dialect.quirks
        let question = self.question
        let firstReasoning = quirks.contains(.reasoningRefused) ? messages.count : self.staleReasoningEnd ?? 0
        for index in messages.indices {
            messages[index].respellNames(besides: self.chat.tools)
            if quirks.contains(.shortCallIDs) { messages[index].shortenCallIDs() }
            if quirks.contains(.noBlankTexts), index != question { messages[index].fillBlankText() }
            if index < firstReasoning || messages[index].reasoning?.origin != origin { messages[index].reasoning = nil }
            for file in messages[index].files.take() ?? [] {
                if let text = file.text {
                    messages[index].append("The file \(file.label):\n\(text)")
                } else if file.bytes == nil {
                    messages[index].append("[The file \(file.label) is no longer attached.]")
                } else if provider.fileKinds.contains(file.kind), !quirks.contains(.textOnly) {
                    messages[index].files = (messages[index].files ?? []) + [file]
                } else {
                    // A tool's file or an old one must not end the run, or every later run of the session.
                    guard index != question else { throw self.unsupported([file], because: nil) }
                    messages[index].append("[The file \(file.label) is left out: this model cannot read it.]")
                    warnings.append("\(self.candidate.label) cannot take \(file.label), so it is left out")
                }
            }
        }
        return messages
    }

    // MARK: Refusals

    /// The request to send instead of the one that failed. Nil if the failure asks for no change.
    mutating func request(after failure: ModelFailure, of sent: Request) throws(AgentError) -> Request? {
        if case .ollama = failure { return try self.request(with: .ollamaAPI) }
        // Once Ollama's own API has answered, its errors are real.
        if sent.endpoint != nil, sent.provider.api == .ollama, self.dialect.quirks.contains(.ollamaAPI),
            !self.candidate.dialect.current.quirks.contains(.ollamaAPI), failure.lacksAPI
        {
            return try self.request(with: .ollamaBehindProxy)
        }
        guard let error = failure.refusal else { return nil }
        if error.isInvalidCall {
            guard self.corrections < Self.correctionsMax else { return nil }
            self.corrections += 1
            self.chat.messages.append(
                ChatMessage(.user, "Your tool call was invalid, and was not executed: \(error.message)\nTry again."))
            return try self.request()
        }
        // A change counts only if it alters the request, so this ends.
        for changed in self.changes(for: error, of: sent) {
            guard let request = try? changed.request(), request.body != sent.body else { continue }
            self = changed
            return request
        }
        guard !sent.files.isEmpty, failure.refusesFiles else {
            return try self.request(withoutBreakpointsAfter: failure, of: sent)
        }
        var unsupported = self.unsupported(sent.files, because: error.message)
        if error.takesNoFiles {
            if let request = try? self.request(with: .textOnly) { return request }
        } else {
            // The caller knows which files the run can do without.
            unsupported.refusal = sent.refusal(in: failure)
        }
        throw unsupported
    }

    mutating func request(with quirk: Quirk) throws(AgentError) -> Request {
        self.dialect.quirks.insert(quirk)
        return try self.request()
    }

    /// A gateway may refuse cache breakpoints without naming them, so a refusal gets one try without them.
    private mutating func request(withoutBreakpointsAfter failure: ModelFailure, of sent: Request) throws(AgentError)
        -> Request?
    {
        guard self.candidate.getsCacheBreakpoints, !self.candidate.isAtOpenAI, [400, 422].contains(failure.status),
            failure.refusal?.isAboutRequest == false, self.dialect.omitted.insert(CacheBreakpoints.field).inserted
        else { return nil }
        let request = try self.request()
        return request.body == sent.body ? nil : request
    }

    /// What the refusal may ask for, the most likely first.
    private func changes(for error: ServerError, of sent: Request) -> [ModelCall] {
        func changed(_ change: (inout ModelCall) -> Void) -> ModelCall {
            var call = self
            change(&call)
            return call
        }
        let configured = self.candidate.parameters
        var changes: [ModelCall] = []
        let hasOwnLimit = configured["max_tokens"] != nil || configured["max_completion_tokens"] != nil
        // A chat client does not know the model, and may ask for more than that can write.
        let withoutLimit =
            self.chat.tokensMax != nil
                && (error.isContextLength || error.mentions(anyOf: ModelCandidate.limitNames + ["maxOutputTokens"]))
            ? [changed { $0.chat.tokensMax = nil }] : []
        if !hasOwnLimit, withoutLimit.isEmpty, let limit = sent.body["max_tokens"]?.integer,
            error.mentions("max_tokens")
        {
            if error.isContextLength {
                guard configured["thinking"]?["budget_tokens"] == nil else { return [] }
                changes.append(changed { $0.tokensLeft = min(limit, Self.tokensMin) })
            } else if let named = error.numbers.filter({ $0 >= Self.tokensMin && $0 < limit }).max() {
                changes.append(changed { $0.dialect.tokensMax = named })
            }
        }
        guard !error.isContextLength else { return changes + withoutLimit }
        for sign in Quirk.signs where error.mentions(anyOf: sign.phrases) {
            changes.append(changed { $0.dialect.quirks.insert(sign.quirk) })
        }
        changes += withoutLimit
        let fields = sent.provider.optionalFields + (self.chat.requiresTool ? ["tool_choice"] : [])
        let optional = fields.filter { configured[$0] == nil && error.mentions($0) }
        let tuning = error.unsupported(among: Wording.tuningParameters.filter { configured[$0] != nil })
        return changes + (optional + tuning).map { name in changed { $0.dialect.omitted.insert(name) } }
    }

    private func unsupported(_ files: [ChatFile], because reason: String?) -> AgentError {
        let names = files.prefix(3).map(\.label).joined(separator: ", ")
        return AgentError(
            .modelUnsupportedInput, "\(self.candidate.label) cannot take \(names)" + (reason.map { ": \($0)" } ?? ""),
            hint: "use a model that reads this type of file, or send its content as text")
    }
}

extension ChatMessage {
    mutating func append(_ paragraph: String) {
        self.content += (self.content.isEmpty ? "" : "\n\n") + paragraph
    }
}
