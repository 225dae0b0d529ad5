internal import MeshAPI
internal import MeshRuns
internal import Synchronization

/// Chooses among the models of one agent on one node, and falls back until one answers.
final class ModelRouter: LimitedModel {
    /// The models of one role, and what this node has learned about them.
    private final class Group: Sendable {
        let spec: ModelGroup
        let health: Mutex<[ModelHealth]>
        let requests = Atomic(0)

        init(_ spec: ModelGroup) {
            self.spec = spec
            self.health = Mutex(spec.candidates.map { ModelHealth($0.breaker) })
        }
    }

    private let standard: Group
    private let roles: [String: Group]
    private let client: ModelClient

    init(_ spec: ModelSpec, client: ModelClient) {
        self.standard = Group(spec.standard)
        self.roles = spec.roles.mapValues { Group($0) }
        self.client = client
    }

    var demands: [ProviderRequest] {
        ([self.standard] + self.roles.values).flatMap(\.spec.candidates).map {
            $0.demand(of: ChatRequest(messages: []))
        }
    }

    func chat(_ request: ChatRequest, emit: @escaping @Sendable (ChatEvent) -> Void) async throws -> ChatReply {
        let request = request.redacted(by: Secrets.redactor)
        let group = request.role.flatMap { self.roles[$0] } ?? self.standard
        var errors: [AgentError] = []
        let turn = group.requests.wrappingAdd(1, ordering: .relaxed).oldValue
        let chosen = try self.order(in: group, for: request, turn: turn)
        if let unpriced = chosen.map({ group.spec.candidates[$0] }).first(where: { !$0.price.isGiven }),
            try await ModelCaller.current.needsPrice()
        {
            throw AgentError(
                .invalidArgument,
                "budget.cost cannot count the \(unpriced.providerName) model '\(unpriced.model.prefix(128))', "
                    + "which has no price",
                hint: "give the model a price in an agent's spec.model, or limit the budget's tokens instead")
        }
        // A model whose circuit is open may have recovered, so it goes last instead of failing the call.
        var doubted: [Int] = []
        for index in chosen where request.providerKey == nil && group.health.withLock({ $0[index].isDoubted(at: .now) })
        {
            var candidate = group.spec.candidates[index]
            candidate.policy.handlesFailures = true
            if try await !self.outlastsOutage(of: candidate, request) { doubted.append(index) }
        }
        let order = chosen.filter { !doubted.contains($0) } + doubted
        for index in order {
            if let last = errors.last { emit(.retry(reason: last.message, after: .zero)) }
            var candidate = group.spec.candidates[index]
            candidate.policy.hasFallback = index != order.last
            if order.count > 1 { candidate.policy.handlesFailures = true }
            StepActivity.current?.note(
                request, to: candidate.model, at: candidate.providerName, host: candidate.endpoint?.host)
            do {
                var reply = try await self.ask(candidate, at: index, of: group, request, emit: emit)
                StepActivity.current?.note(reply)
                if !candidate.price.isGiven { StepActivity.current?.noteUnpriced() }
                reply.usage.cost = candidate.price.cost(of: reply.usage)
                return reply
            } catch let error as AgentError {
                StepActivity.current?.endTry(with: error)
                errors.append(error)
            }
        }
        if errors.count == 1 { throw errors[0] }
        // A model that has refused the length is up, so it would answer a shorter conversation.
        let overflow = errors.first { $0.has(.modelContextLength) }
        let areOpen = errors.allSatisfy { $0.has(.modelCircuitOpen) }
        var failure = AgentError(
            overflow != nil ? .modelContextLength : areOpen ? .modelCircuitOpen : .modelAllProvidersFailed,
            "all \(errors.count) models failed: \(errors.map(\.message).joined(separator: "; "))",
            hint: (overflow ?? errors.first)?.hint ?? "")
        let refusals = overflow == nil ? errors.compactMap(\.refusal) : []
        failure.refusal = refusals.first { $0.cause != .unknown } ?? refusals.first
        throw failure
    }

    /// That of the first model that would be asked.
    func room(for request: ChatRequest) -> Int? {
        let group = request.role.flatMap { self.roles[$0] } ?? self.standard
        guard let order = try? self.order(in: group, for: request, turn: group.requests.load(ordering: .relaxed))
        else { return nil }
        let health = group.health.withLock { $0 }
        let index = order.first { request.providerKey != nil || !health[$0].refuses(at: .now) } ?? order[0]
        return try? self.client.model(for: group.spec.candidates[index].applying(request)).room(for: request)
    }

    /// The indexes of the models to try. It is never empty.
    private func order(in group: Group, for request: ChatRequest, turn: Int) throws(AgentError) -> [Int] {
        let order = try group.spec.strategy.order(
            group.spec.candidates, for: request, latencies: group.health.withLock { $0.map(\.latency) },
            turn: turn)
        guard let key = request.providerKey else { return order }
        // A key is for one service, and `openai_compat` names many, so it goes to one host only, in every role.
        let groups: [Group] = [self.standard] + self.roles.keys.sorted().compactMap { self.roles[$0] }
        let candidates: [ModelCandidate] = groups.flatMap { $0.spec.candidates }
        let host = candidates.first(where: key.fits)?.endpoint?.host
        let chosen = order.filter {
            key.fits(group.spec.candidates[$0]) && group.spec.candidates[$0].endpoint?.host == host
        }
        guard !chosen.isEmpty else {
            throw AgentError(
                .modelProviderOverrideFailed,
                "the request has a key for \(key.provider), but this step has no model at the key's host",
                hint: "send a key for one of its providers, or none")
        }
        return chosen
    }

    private func outlastsOutage(of candidate: ModelCandidate, _ request: ChatRequest) async throws -> Bool {
        try await self.client.capacity?.call(candidate.demand(of: request)).outlastsOutage() == true
    }

    private func ask(
        _ candidate: ModelCandidate, at index: Int, of group: Group, _ request: ChatRequest,
        emit: @escaping @Sendable (ChatEvent) -> Void
    ) async throws -> ChatReply {
        var candidate = try candidate.applying(request)
        // One caller's exhausted quota must not open the circuit for the others.
        if request.providerKey != nil {
            return try await self.client.model(for: candidate).chat(request, emit: emit)
        }
        let start = ContinuousClock.now
        let health = group.health.withLock { $0[index] }
        var admission = ModelHealth.Admission.normal
        // Calls that fail quickly must not open the circuit for those that wait.
        if !health.isClosed, try await !self.outlastsOutage(of: candidate, request) {
            admission = group.health.withLock { $0[index].admit(at: start) }
        }
        if case .refused(let reason) = admission {
            throw AgentError(
                .modelCircuitOpen, "\(candidate.label): \(reason)", hint: "fix the server, or add a fallback model")
        }
        if admission != .normal || health.isLimited && candidate.policy.hasFallback { candidate.policy.retriesMax = 0 }
        var outcome = ModelHealth.Outcome.inconclusive
        defer { group.health.withLock { $0[index].record(outcome, of: admission, at: .now) } }
        let firstText = FirstText()
        do {
            let reply = try await self.client.model(for: candidate).chat(request) { event in
                if case .text = event { firstText.time.withLock { $0 = $0 ?? .now } }
                emit(event)
            }
            outcome = .answered(after: (firstText.time.withLock { $0 } ?? .now) - start)
            return reply
        } catch let error as AgentError {
            if ModelHealth.outageCodes.contains(where: error.has) { outcome = .failed(error.code) }
            if error.has(.modelRateLimited) { outcome = .limited }
            throw error
        }
    }
}

extension ModelCandidate {
    /// With the request's own parameters and key.
    fileprivate func applying(_ request: ChatRequest) throws(AgentError) -> ModelCandidate {
        var candidate = self
        try candidate.override(request.parameters)
        if let key = request.providerKey { candidate.access.credential = .key(.request(APIKey(value: key.secret))) }
        return candidate
    }
}

private final class FirstText: Sendable {
    let time = Mutex<ContinuousClock.Instant?>(nil)
}

extension ChatRequest {
    fileprivate func redacted(by redactor: Redactor) -> ChatRequest {
        guard !redactor.isEmpty else { return self }
        var request = self
        for (index, message) in self.messages.enumerated() {
            request.messages[index].content = redactor.redact(message.content)
            request.messages[index].toolCalls = message.toolCalls?.map {
                ToolCall(id: $0.id, name: $0.name, arguments: redactor.redact($0.arguments))
            }
            request.messages[index].files = message.files?.map { file in
                guard file.mediaType.hasPrefix("text/"), let bytes = file.bytes else { return file }
                return ChatFile(
                    name: file.name, mediaType: file.mediaType, bytes: redactor.redact(bytes), blob: file.blob)
            }
        }
        request.tools = self.tools.map {
            ToolDescription(
                name: $0.name, description: redactor.redact($0.description), parameters: redactor.redact($0.parameters),
                isStrict: $0.isStrict)
        }
        return request
    }
}
