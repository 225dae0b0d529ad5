internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers

// The frames for which the worker executes nothing itself.
extension WorkerExecution {
    func answer(_ request: WorkerFrame.Request, key: String) async throws -> NodeFrame.Answer? {
        func result(_ value: some Encodable) -> NodeFrame.Answer {
            .result(NodeFrame.Result(JSONValue(encoding: value)))
        }
        switch request {
        case .call(let frame):
            let call: @Sendable () async throws -> JSONValue = {
                try await self.run.call(
                    frame.agent, frame.input ?? .null, variables: frame.context ?? [:], session: frame.session,
                    timeout: frame.timeout.map(Duration.milliseconds), budget: frame.budget, key: key,
                    earlierTries: frame.earlierTries)
            }
            let output = try await frame.stream == true ? self.streaming(call, key: key) : call()
            var noted = NodeFrame.Result(output)
            noted.exact = self.attempt.takeNote(ofChildAt: key)
            return .result(noted)
        case .actor(let frame):
            let isLimited = self.channel.features.contains(WorkerKey.limitedFeature)
            return result(try await ActorStep(frame, at: key, of: self.attempt, isOfLimitedWorker: isLimited).reply())
        case .chat(let frame): return try await self.chat(frame, key: key)
        case .mcp(let frame): return result(try await self.useTools(frame, key: key))
        case .sleep(let milliseconds):
            try await self.run.sleep(for: .milliseconds(milliseconds), key: key)
            return result(JSONValue.null)
        case .ask(let frame):
            let timeout = frame.timeout.map(Duration.milliseconds)
            let rule = Approvers(
                names: frame.approvers, excludesOwner: frame.excludesOwner ?? false,
                endUser: frame.isForEndUser ?? false)
            return result(
                try await self.run.ask(
                    frame.prompt, schema: frame.schema ?? [:], accepting: frame.accepts, timeout: timeout,
                    approvers: rule == Approvers() ? nil : rule, key: key))
        case .receive(let frame):
            let step = StepIdentity(key: key, kind: .signal, name: frame.name, input: nil)
            let timeout = frame.timeout.map(Duration.milliseconds)
            return result(try await self.attempt.receive(frame.name, timeout: timeout, as: step)).replayed
        case .search(let frame): return NodeFrame.Answer(try await self.search(frame, key: key))
        case .file(let index): return result(try await self.attempt.base64(ofFileAt: index))
        case .patch: return result(try await self.attempt.isPatched(key))
        case .peek:
            self.attempt.peek(at: key)
            guard let end = self.attempt.recordedEnd(of: key) else { return .absent }
            return NodeFrame.Answer(try await self.attempt.values.whole(end)) ?? .absent
        case .history(let count): return result(try await self.history(lastExchanges: max(0, count ?? 50)))
        }
    }

    private func search(_ frame: WorkerFrame.Search, key: String) async throws -> StepEnd {
        let identity = StepIdentity(key: key, kind: .memory, name: "search", input: JSONValue(encoding: frame))
        let start = self.attempt.withHistory { StepStart(identity, in: $0) }
        return try await self.attempt.execute(start, mode: .lazy) { step in
            let owner = self.attempt.service.engine.service(forOwnerOf: self.attempt.record)
            guard let pipelines = owner.settings.pipelines else {
                throw AgentError(.unavailable, "this node has no RAG pipelines")
            }
            return try await pipelines.passages(for: frame, as: owner.permissions, step: step, in: self.run)
        }
    }

    /// Sends the child's chunks to the worker while `call` waits for it.
    private func streaming(_ call: @escaping @Sendable () async throws -> JSONValue, key: String) async throws
        -> JSONValue
    {
        let attempt = self.attempt
        // A worker that records what it reads asks for the chunks of a recorded child only if it lacks some.
        let wantsChunks = attempt.recordedEnd(of: key).map { $0.error != .canceled && self.order?.isExact == true }
        guard wantsChunks ?? !attempt.isDryRun else { return try await call() }
        attempt.addStreams(1)
        defer { attempt.addStreams(-1) }
        let ended = Signal(period: .seconds(1))
        return try await withThrowingTaskGroup(of: JSONValue.self) { group in
            group.addTask {
                defer { ended.fire() }
                return try await call()
            }
            // The child exists a moment after the step has begun, or never if the call is refused.
            var backoff = PollBackoff(for: .seconds(600))
            while case let isLastTry = ended.version > 0 {
                if let child = attempt.child(at: key), var events = try? await attempt.service.events(of: child) {
                    if self.order?.isExact == true { events.followed = child }
                    try await self.forward(events, of: child, key: key)
                    break
                }
                guard !isLastTry, try await backoff.wait() else { break }
            }
            return try await group.next() ?? .null
        }
    }

    private func forward(_ events: RunEvents, of child: String, key: String) async throws {
        try await events.read { batch in
            for event in batch where event.isOwn(of: child) && [.chunk, .reset].contains(event.kind) {
                self.attempt.noteActivity()
                // A successor's reset must not withdraw the chunks of the run before it.
                let step = event.body.step.map { event.isOfSuccessor ? "\(event.body.run):\($0)" : $0 }
                try await self.send(
                    .answer(key: key, event.kind == .chunk ? .chunk(step: step, event.body.data) : .reset(step: step)))
            }
        }
    }
}

extension NodeFrame.Answer {
    /// Nil for a canceled step: the function that canceled it needs no answer.
    init?(_ end: StepEnd) {
        guard end.error != .canceled else { return nil }
        let value = end.result?.value ?? .null
        var result =
            end.error.map { NodeFrame.Result(error: $0, files: end.files) } ?? NodeFrame.Result(value, files: end.files)
        result.changes = end.changes?.value
        result.exact = end.exact?.value
        self = .result(result)
    }

    var replayed: NodeFrame.Answer {
        guard case .result(var result) = self else { return self }
        result.replayed = true
        return .result(result)
    }
}

extension NodeFrame.Run {
    mutating func describe(_ record: RunRecord, isChanged: Bool) {
        self.session = record.session
        self.owner = record.owner
        self.actor = record.tags?.actor
        if self.actor != nil { self.actorOwner = record.actsFor.map(JSONValue.string) ?? JSONValue.null }
        self.parent = record.parent?.run
        self.labels = record.tags?.labels
        self.user = record.tags?.user
        self.workspace = record.hasLentWorkspace ? true : nil
        self.changed = isChanged ? true : nil
    }
}

extension WorkerFrame.Request {
    var serves: CallLink? {
        switch self {
        case .call(let frame): frame.serves
        case .actor(let frame): frame.serves
        case .mcp(let frame): frame.serves
        case .ask(let frame): frame.serves
        case .chat, .sleep, .search, .receive, .file, .patch, .peek, .history: nil
        }
    }

    var isStep: Bool {
        switch self {
        case .call, .actor, .chat, .mcp, .sleep, .ask, .search, .receive: true
        case .file, .patch, .peek, .history: false
        }
    }
}
