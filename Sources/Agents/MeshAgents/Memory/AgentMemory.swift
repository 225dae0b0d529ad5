internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns
internal import Synchronization

/// An agent's memory during one run: it recalls before the pattern, and stores after it. Both are steps.
struct AgentMemory: Sendable {
    /// The length of a stored passage. Small embedding models read about 500 tokens.
    private static let passageLength = 1_000
    private static let passagesPerMessage = 8
    private static let episodeTextLength = 2_000

    let spec: MemorySpec
    let model: any ChatModel
    let environment: ToolEnvironment

    func around(_ run: RunContext, _ pattern: () async throws -> JSONValue) async throws -> JSONValue {
        guard run.isTrial else { return try await self.remembering(run, pattern) }
        var spec = self.spec
        spec.semantic = nil
        spec.episodic = nil
        spec.isCopied = false
        spec.timeToLive = min(spec.timeToLive ?? Trial.sessionLifetime, Trial.sessionLifetime)
        return try await AgentMemory(spec: spec, model: self.model, environment: self.environment)
            .remembering(run, pattern)
    }

    private func remembering(_ run: RunContext, _ pattern: () async throws -> JSONValue) async throws -> JSONValue {
        let question = Secrets.redactor.redact(run.input["query"]?.string ?? run.input.text)
        let output: JSONValue
        do {
            try await self.prepareSession(in: run)
            let recall = try await self.recall(question, in: run)
            output = try await Recall.$current.withValue(recall) { try await pattern() }
        } catch let error as AgentError {
            try await self.recordEpisode("failed", question, error.message, in: run)
            throw error
        }
        try await self.store(question, output.text, in: run)
        try await self.recordEpisode("completed", question, output.text, in: run)
        return output
    }

    /// Not a step: repeating it changes nothing.
    private func prepareSession(in run: RunContext) async throws {
        let ttl = self.spec.timeToLive
        let episodes = self.spec.episodic != nil
        guard ttl != nil || episodes || self.spec.isCopied else { return }
        try await run.host.node?.keepSession(
            for: ttl, withEpisodes: episodes, shared: self.spec.episodic?.isPerSession == false,
            isCopied: self.spec.isCopied)
    }

    // MARK: Recalling

    private func recall(_ message: String, in run: RunContext) async throws -> Recall {
        let query = message.clipped(to: SearchQuery.lengthMax)
        var recall = Recall()
        if let semantic = self.spec.semantic {
            recall.semantic = try await Self.step("recall", in: run) { _ in
                StepActivity.current?.note(search: query, in: "memory")
                StepActivity.current?.note(input: ["query": .string(query)])
                // With the conversation as context, it would find only what the model sees anyway.
                let found =
                    try await self.environment.memory().collection(semantic, of: run.agent).search(
                        SearchQuery.all(for: message, after: []), among: semantic.recalled(by: run),
                        Ranking(limit: 2 * semantic.resultsMax, threshold: semantic.threshold)) ?? []
                var seen: Set<String> = []
                let distinct = found.filter { seen.insert($0.content).inserted }
                let best = Array(distinct.prefix(semantic.resultsMax))
                StepActivity.current?.note(found: best.map { ("\($0.source)#\($0.chunk)", $0.score, $0.content) })
                return best
            }
        }
        if let episodic = self.spec.episodic, episodic.recalled > 0, run.session != nil || !episodic.isPerSession {
            recall.episodes = try await Self.step("episodes", in: run) { _ -> [Episode] in
                try await self.episodes(episodic.recalled, isPerSession: episodic.isPerSession, in: run)
            }
        }
        if let knowledge = self.spec.knowledge {
            recall.knowledge = try await Self.step("knowledge", in: run) { step in
                try await StepFindings.recording(step, in: run) {
                    let filter = try knowledge.filter?.filter(with: FilterTemplate.variables(of: run))
                    let queries = SearchQuery.all(for: message, after: try await self.conversation(before: run))
                    return try await self.environment.memory().pipeline(knowledge.pipeline).search(
                        queries, for: query, limit: knowledge.resultsMax, filter: filter ?? MetadataFilter())
                }
            }
        }
        return recall
    }

    /// Its last exchanges, as far as the model sees them.
    private func conversation(before run: RunContext) async throws -> [ChatMessage] {
        let count = min(SearchQuery.exchangesMax, self.spec.exchangesMax)
        let usesSession = count > 0 && ClientRequest(in: run.variables)?.hasHistory != true
        let kept = usesSession ? try await SessionRun(of: run).talk(ofLast: count) : []
        return kept + SuppliedConversation(in: run.variables).last(exchanges: count)
    }

    /// The oldest first.
    private func episodes(_ count: Int, isPerSession: Bool, in run: RunContext) async throws -> [Episode] {
        var query = EpisodeQuery(limit: count)
        query.user = run.endUser?.name
        query.isAnonymous = run.endUser == nil
        let memory = try self.environment.memory().owned(by: run.owner)
        var found = isPerSession ? [] : try await memory.episodes(of: run.agent, query).episodes
        // A user's log lacks what the session recorded before it had a user.
        if run.session != nil, isPerSession || query.user != nil {
            query.session = run.session
            found += try await memory.episodes(of: run.agent, query).episodes.filter { isPerSession || $0.user == nil }
        }
        return found.prefix(count).reversed()
    }

    // MARK: Storing

    private func store(_ question: String, _ answer: String, in run: RunContext) async throws {
        guard let semantic = self.spec.semantic else { return }
        try await Self.optionalStep("remember", in: run) {
            let chunker = Chunker(size: Self.passageLength)
            let passages = [("User", question), ("Assistant", answer)].flatMap { role, text in
                chunker.chunks(of: text).prefix(Self.passagesPerMessage).map { "\(role): \($0)" }
            }
            let memory = try self.environment.memory()
            let scope = semantic.scope(of: run)
            if let user = run.endUser {
                try await memory.log(of: user, at: run.agent).send(
                    .assign(user: user.key, external: semantic.store != nil))
            }
            try await memory.collection(semantic, of: run.agent).store(
                passages, source: run.id, scope: scope.name, metadata: scope.metadata)
        }
    }

    private func recordEpisode(_ type: String, _ input: String, _ output: String, in run: RunContext) async throws {
        guard self.spec.episodic != nil else { return }
        let tools = try SessionRun(of: run).calledTools
        try await Self.optionalStep("episode", in: run) {
            let episode = Episode(
                run: run.id, session: run.session, user: run.endUser?.name, time: wallTime(wallClock()), type: type,
                input: input.clipped(to: Self.episodeTextLength), output: output.clipped(to: Self.episodeTextLength),
                tools: Array(Set(tools.map { $0.clipped(to: 64) }).sorted().prefix(64)))
            try await self.environment.memory().owned(by: run.owner).record(episode, of: run.agent)
        }
    }

    private static func step<Value: Codable & Sendable>(
        _ name: String, in run: RunContext, _ body: (RunStep) async throws -> Value
    ) async throws -> Value {
        try await run.step("memory", name: name, key: "memory/" + name, body).value
    }

    /// Its error shows in the step, and does not cost the caller the answer.
    private static func optionalStep(_ name: String, in run: RunContext, _ body: () async throws -> Void) async throws {
        do {
            _ = try await self.step(name, in: run) { _ in
                try await body()
                return true
            }
        } catch is AgentError {}
    }
}

extension ChatModel {
    /// Asks the models of the role `summarizer`, without streaming the answer to the run's readers.
    func summary(of text: String, _ instruction: String, step: RunStep, in run: RunContext) async throws -> String {
        var request = ChatRequest(messages: [ChatMessage(.system, instruction), ChatMessage(.user, text)])
        request.role = "summarizer"
        request.providerKey = try await run.providerKey()
        let reply = try await self.chat(request) { _ in }
        step.count(reply.usage)
        return reply.text
    }
}
