internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshCore
internal import MeshRuns
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// One call of a model behind HTTP or served by the mesh, with retries.
final class RemoteModel: ChatModel {
    /// What is known about the latest request.
    private struct Exchange {
        /// If its response began with a success: when the limits that it has used up are reset.
        var limitReset: ContinuousClock.Instant?
        var hasOutput = false
        var hasReason = false

        var progress: Retries.Progress { self.hasOutput ? .output : self.limitReset == nil ? .nothing : .response }
    }

    private static let errorBytesMax = 16 << 10

    let candidate: ModelCandidate
    let pools: ConnectionPools
    let served: (any ServedModels)?
    let credentials: ModelCredentials
    let capacity: (any ProviderCapacity)?
    private let windows: ContextWindows
    private let latest = Mutex(Exchange())

    init(
        candidate: ModelCandidate, pools: ConnectionPools, served: (any ServedModels)?, credentials: ModelCredentials,
        capacity: (any ProviderCapacity)?, windows: ContextWindows
    ) {
        self.candidate = candidate
        self.pools = pools
        self.served = served
        self.credentials = credentials
        self.capacity = capacity
        self.windows = windows
    }

    func room(for request: ChatRequest) -> Int? {
        let room = self.windows[self.candidate.windowKey].room(
            configured: self.candidate.windowTokens, outputTokens: self.candidate.outputTokens, at: .now)
        return [room, self.candidate.policy.weightMax].compactMap(\.self).min()
    }

    func chat(_ request: ChatRequest, emit: @escaping @Sendable (ChatEvent) -> Void) async throws -> ChatReply {
        let candidate = self.candidate
        var call = ModelCall(request, to: candidate)
        if candidate.endpoint == nil, self.served?.isOllama(candidate.model) == true {
            call.dialect.quirks.insert(.ollamaAPI)
        }
        var sent = try call.request()
        var retries = Retries(
            candidate.policy, candidate.demand(of: request), of: self.capacity, first: .milliseconds(250))
        defer { retries.call?.end() }
        let files = request.messages.flatMap { $0.files ?? [] }
        // The usage of an answer that was empty or had no end.
        var discarded: Usage?
        while true {
            try Task.checkCancellation()
            try await retries.admit()
            if await self.ignoresImages(of: sent) { sent = try call.request(with: .textOnly) }
            StepActivity.current?.beginTry(
                of: candidate.model, at: candidate.providerName,
                sending: StepActivity.Request(body: sent.body, files: files))
            let failure: ModelFailure
            let result = try await self.send(sent, emit: emit)
            let latest = self.latest.withLock { Swift.exchange(&$0, with: Exchange()) }
            let load = ContextWindow.Load(
                weight: request.weight, outputTokens: candidate.outputTokens, hasMedia: !sent.files.isEmpty)
            switch result {
            case .success(var reply):
                let tokens = reply.usage.tokensIn &+ reply.usage.tokensOut
                retries.call?.served(
                    tokens: tokens > 0 ? tokens : nil, pause: latest.limitReset.flatMap { $0 > .now ? $0 - .now : nil })
                // A served model may get another engine.
                if candidate.endpoint == nil { call.dialect.quirks.remove(.ollamaAPI) }
                candidate.dialect.keep(call.learned)
                // A provider that compacts the conversation counts other tokens than those that were sent.
                let counted = sent.body["context_management"] == nil ? reply.usage.tokensIn : 0
                self.windows.update(candidate.windowKey) { $0.accept(load, tokens: counted) }
                let expectsReason = candidate.dialect.note(
                    hasReason: latest.hasReason, needsProof: ModelCaller.current.failsFast || candidate.endpoint == nil)
                let flaw = self.flaw(of: reply, hasReason: latest.hasReason)
                if let flaw, discarded == nil, reply.isEmpty || expectsReason {
                    discarded = reply.usage
                    StepActivity.current?.endTry(with: AgentError(.modelInvalidResponse, flaw))
                    emit(.retry(reason: flaw, after: .zero))
                    continue
                }
                if let flaw { reply.warnings.append(flaw) }
                if let discarded { reply.usage = reply.usage + discarded }
                if candidate.endpoint == nil { reply.estimateMissingUsage(ofRequestWeighing: load.weight) }
                reply.toolCalls = reply.toolCalls.map { call in
                    guard let tool = request.tools.first(where: { $0.name == call.name }) else { return call }
                    let arguments = ToolArguments(tool: tool).converting(call.arguments)
                    return ToolCall(id: call.id, name: call.name, arguments: arguments)
                }
                return reply
            case .failure(let cause): failure = cause
            }
            StepActivity.current?.endTry(with: failure.error(of: candidate))
            if let changed = try call.request(after: failure, of: sent) {
                if latest.limitReset != nil { emit(.reset) }
                sent = changed
                continue
            }
            var error = failure.error(of: candidate)
            error.refusal = sent.refusal(in: failure)
            if let url = sent.endpoint, url.url != candidate.endpoint?.url { error.message += " (sent to \(url))" }
            // Anthropic words an oversized request like any rate limit, and exempts cached input. So it gets two tries.
            if retries.failures > 0, let limit = failure.serverError?.inputTokensPerMinute,
                load.weight / RetryPolicy.bytesPerToken > limit
            {
                error = AgentError(.modelContextLength, error.message, hint: ModelFailure.rateHint)
            }
            if error.has(.modelContextLength) {
                let tokens = failure.serverError?.tokensMax
                self.windows.update(candidate.windowKey) { $0.refuse(load, stating: tokens, at: .now) }
                throw error
            }
            guard
                try await retries.failed(failure, as: error, after: latest.progress, isRetried: failure.isTransient)
            else {
                if retries.failures > 1 { error.message += " (\(retries.failures) attempts)" }
                throw error
            }
            emit(.retry(reason: error.message, after: retries.pause))
        }
    }

    /// Why an answer without an error cannot be trusted.
    private func flaw(of reply: ChatReply, hasReason: Bool) -> String? {
        if reply.isEmpty { return "\(self.candidate.label) gave an empty answer" }
        return hasReason
            ? nil : "\(self.candidate.label) ended its stream without a reason, so the answer may be cut off"
    }

    private func note(_ reader: ResponseReader) {
        self.latest.withLock { ($0.hasOutput, $0.hasReason) = (reader.reply.hasOutput, reader.hasReason) }
    }

    /// Ollama answers as if there were no images when its model has no vision, so it is asked first.
    private func ignoresImages(of sent: ModelCall.Request) async -> Bool {
        guard sent.provider.api == .ollama, let chat = sent.endpoint, !sent.files.isEmpty
        else { return false }
        let url = chat.replacingPath(chat.directory.dropLast("chat".count) + "show")
        // If this fails, the chat request will say why.
        guard
            let show = try? await self.credentials.request(
                posting: ["model": .string(self.candidate.model)], to: url, self.candidate.access
            ).request
        else { return false }
        let body = try? await withTimeout(.seconds(30)) {
            await self.pools.withClient {
                try? await $0.execute(show, deadline: .distantFuture).body.first(bytes: 4 << 20)
            }
        }
        let description = try? JSON.decode(JSONValue.self, from: body ?? [])
        return description?["capabilities"]?.array?.contains("vision") == false
    }

    /// One request, and a second one if a token is refused. Throws only without credentials, or if the task is cancelled.
    private func send(
        _ sent: ModelCall.Request, mayRenew: Bool = true, emit: @escaping @Sendable (ChatEvent) -> Void
    ) async throws -> Result<ChatReply, ModelFailure> {
        guard let endpoint = sent.endpoint else { return try await self.watch(nil, sent, key: nil, emit: emit) }
        let (request, key): (HTTPClientRequest, APIKey?)
        do {
            (request, key) = try await self.credentials.request(
                posting: .object(sent.body), to: endpoint, self.candidate.access, adding: sent.provider.headers)
        } catch let failure as NetworkFailure {
            return .failure(.network(failure))
        } catch let error as AgentError where !error.has(.secretUnavailable) {
            throw AgentError(
                error.has(.apiKeyMissing) ? .modelAPIKeyMissing : .modelAuthenticationFailed,
                "\(self.candidate.label): \(error.message)", hint: error.hint)
        }
        let result = try await self.watch(request, sent, key: key, emit: emit)
        guard mayRenew, case .failure(.status(let status, _, _)) = result,
            await self.credentials.discard(key, of: self.candidate.access, after: status)
        else { return result }
        return try await self.send(sent, mayRenew: false, emit: emit)
    }

    /// An exchange within the model's timeout. `request` is nil for a model that the mesh serves.
    private func watch(
        _ request: HTTPClientRequest?, _ sent: ModelCall.Request, key: APIKey?,
        emit: @escaping @Sendable (ChatEvent) -> Void
    ) async throws -> Result<ChatReply, ModelFailure> {
        let watchdog = Watchdog(timeout: self.candidate.timeout)
        let result = await withTaskGroup(of: Result<ChatReply, ModelFailure>?.self) { group in
            group.addTask {
                guard let request else { return await self.exchangeInMesh(sent, watchdog: watchdog, emit: emit) }
                return await self.pools.withClient {
                    await self.exchange(request, sent, on: $0, key: key, watchdog: watchdog, emit: emit)
                }
            }
            group.addTask {
                await watchdog.expiry()
                return nil
            }
            let first = await group.next() ?? nil
            group.cancelAll()
            if let first { return first }
            // The exchange still has a result if it was only waiting for the end of the response.
            let late = await group.next() ?? nil
            if case .failure(.network)? = late { return .failure(watchdog.failure) }
            return late ?? .failure(watchdog.failure)
        }
        try Task.checkCancellation()
        return result
    }

    private func exchange(
        _ request: HTTPClientRequest, _ sent: ModelCall.Request, on http: OutboundClient, key: APIKey?,
        watchdog: Watchdog,
        emit: @escaping @Sendable (ChatEvent) -> Void
    ) async -> Result<ChatReply, ModelFailure> {
        var reader = ResponseReader(sent, key: key, emit: emit)
        defer { self.note(reader) }
        do {
            let response = try await http.execute(request, deadline: .distantFuture)
            guard (200..<300).contains(response.status.code) else {
                watchdog.expire(within: .seconds(2))
                let error = ServerError(
                    body: (try? await response.body.first(bytes: Self.errorBytesMax)) ?? [], key: key)
                let wait =
                    response.headers.retryAfter(isLimited: response.status.code == 429)
                    ?? error.retryAfter(at: response.status.code)
                return .failure(.status(response.status.code, error, retryAfter: wait))
            }
            let reset = min(response.headers.limitReset ?? .zero, RetryPolicy.limitResetMax)
            self.latest.withLock { $0.limitReset = .now + reset }
            // Reading to the end of the body keeps the connection reusable.
            for try await buffer in response.body where !reader.isClosed {
                try reader.read(buffer, feeding: watchdog)
            }
            try Task.checkCancellation()
            try reader.finish()
        } catch let failure as ModelFailure {
            return .failure(failure)
        } catch {
            // A body without a length ends with its connection, which over TLS often looks like an error.
            if !Task.isCancelled { try? reader.finish() }
            guard reader.isComplete else { return .failure(.network(NetworkFailure(error, hiding: key))) }
        }
        return .success(self.answer(to: sent, from: reader))
    }

    private func exchangeInMesh(
        _ sent: ModelCall.Request, watchdog: Watchdog, emit: @escaping @Sendable (ChatEvent) -> Void
    ) async -> Result<ChatReply, ModelFailure> {
        guard let served = self.served else {
            return .failure(.mesh(MeshError(.notFound, "this node serves no models")))
        }
        var reader = ResponseReader(sent, key: nil, emit: emit)
        defer { self.note(reader) }
        // Not thrown through `post`, which would blame the replica for it.
        var failure: ModelFailure?
        do {
            try await served.post(
                sent.provider.chatPath(below: ""), body: JSON.encode(sent.body), to: self.candidate.model
            ) {
                response in
                guard (200..<300).contains(response.status) else {
                    var body: [UInt8] = []
                    while body.count < Self.errorBytesMax, let bytes = try await response.next() { body += bytes }
                    failure = .status(
                        UInt(clamping: response.status), ServerError(body: body, key: nil), retryAfter: nil)
                    return
                }
                self.latest.withLock { $0.limitReset = .now }
                do {
                    while let bytes = try await response.next() {
                        try reader.read(ByteBuffer(bytes: bytes), feeding: watchdog)
                    }
                    try Task.checkCancellation()
                    try reader.finish()
                } catch let cause as ModelFailure {
                    failure = cause
                }
            }
        } catch {
            guard reader.isComplete else {
                // Only the watchdog's cancellation is reported; `send` throws for any other.
                if Task.isCancelled { return .failure(watchdog.failure) }
                return .failure((error as? MeshError).map { .mesh($0) } ?? .interrupted)
            }
        }
        return failure.map { .failure($0) } ?? .success(self.answer(to: sent, from: reader))
    }

    private func answer(to sent: ModelCall.Request, from reader: ResponseReader) -> ChatReply {
        let redactor = reader.redactor
        let calls = reader.reply.toolCalls.map {
            ToolCall(id: $0.id, name: $0.name, arguments: redactor.redact($0.arguments))
        }
        var reply = ChatReply(
            text: redactor.redact(reader.reply.text), toolCalls: calls, usage: reader.reply.usage,
            provider: self.candidate.providerName, model: self.candidate.model, isTruncated: reader.reply.isTruncated)
        reply.reasoning = reader.reply.reasoning(from: sent.origin)
        if reply.reasoning?.isSigned == true {
            reply.reasoning?.binding = BoundReasoning.binding(after: sent.messages, tools: sent.tools)
        }
        reply.hasLostReasoning = sent.hasLostReasoning
        reply.warnings = sent.warnings + reader.warnings
        reply.staleReasoningEnd = sent.staleReasoningEnd
        if let parts = reply.reasoning?.parts { reply.reasoning?.parts = parts.map { redactor.redact($0) } }
        return reply
    }
}

extension ChatReply {
    /// The token limit has an error of its own.
    fileprivate var isEmpty: Bool {
        !self.isTruncated && self.toolCalls.isEmpty && self.text.allSatisfy(\.isWhitespace)
    }
}

extension ResponseReader {
    fileprivate mutating func read(_ buffer: ByteBuffer, feeding watchdog: Watchdog) throws(ModelFailure) {
        let events = self.events
        try self.read(buffer)
        if self.isComplete {
            watchdog.expire(within: .seconds(1))
        } else if self.events > events {
            watchdog.restart()
        } else {
            watchdog.keepAlive()
        }
    }
}
