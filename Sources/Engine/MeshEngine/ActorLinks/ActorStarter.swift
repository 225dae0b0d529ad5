internal import MeshAPI
internal import MeshCapabilities
internal import MeshCore
internal import MeshJournal
internal import MeshMailboxes
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import MeshSupport
internal import MeshWorkers

/// Starts the runs that the turns of actors have asked for. It has no state, and a repeat finds the run that it started.
///
/// Many actors share a starter, which keeps each one's starts in order. A start that has to wait moves to a starter of
/// its own, so that it holds up no other.
struct ActorStarter: SharedHandler {
    /// For a try in a shared starter, and for a later one.
    private static let timeouts = (first: Duration.seconds(3), later: Duration.seconds(60))
    /// In milliseconds. The pause doubles up to the maximum, so the tries last for at least a day.
    private static let pauses: (first: UInt64, max: UInt64) = (250, 30_000)
    private static let triesMax = 2_900
    /// After these the run may exist, or another try may start it.
    private static let passingCodes: [MeshError.Code] = [.unavailable, .overloaded, .deadlineExceeded, .internalError]

    let engine: Engine

    var kind: HandlerKind {
        let execution = HandlerKind.Execution.hosted(self, activationsMax: 4_096) { _ in ActorPlacement() }
        var kind = HandlerKind(
            name: SystemPath.starter.rawValue, execution: execution, mailboxLimit: 1_000_000, idleTimeout: .seconds(2))
        kind.retry = .forActorLinks
        return kind
    }

    func handle(_ envelope: Envelope, path: ActorPath, state: inout ActorState) async throws(TurnFailure) -> TurnAnswer
    {
        guard var request = TurnStart(body: envelope.message.body) else {
            throw .refused(MeshError(.invalidArgument, "\(path) takes the starts of turns only", accepted: .yes))
        }
        request.life = request.life ?? envelope.callbacks?.life?.description
        let refusal: AgentError?
        do {
            refusal = try await withTimeout(request.tries == 0 ? Self.timeouts.first : Self.timeouts.later) {
                [request] in
                try await self.start(request, trace: envelope.trace)
            }
        } catch {
            guard !Task.isCancelled else { throw .crashed("the node stopped the start") }
            return Self.postponing(request)
        }
        guard let refusal else { return TurnAnswer([]) }
        if let callbacks = request.callbacks, callbacks.onError != nil {
            var turn = ActorTurn(path: path, now: wallClock())
            callbacks.send(.failure(refusal), in: &turn)
            return turn.answer
        }
        // Full dead letters pause a starter, so a shared one must not make any.
        guard request.tries > 0 else { return Self.postponing(request) }
        let message = "\(request.actor) could not start a run of \(request.agent): \(refusal)"
        throw .refused(MeshError(.handlerFailed, message, accepted: .yes))
    }

    /// Returns why the run will never exist, or nil if it does. It throws if that is not settled yet.
    private func start(_ request: TurnStart, trace: String) async throws -> AgentError? {
        guard let input = try? JSON.decode(JSONValue.self, from: request.input) else {
            return AgentError(.invalidInput, "the node cannot read the input", hint: "a number may be too large")
        }
        var start = RunStart(agent: request.agent, input: input, session: request.session)
        if let note = request.exact, self.engine.readsNotes(request.agent) {
            start.variables[InputNote.key] = try? JSON.decode(JSONValue.self, from: Array(note.utf8))
        }
        start.user = request.user.map(EndUser.shortened)
        (start.id, start.identity) = (request.run, request.run)
        (start.actor, start.callbacks) = (request.actor, request.callbacks)
        if !trace.isEmpty { start.callbacks?.trace = trace }
        start.isNeverResent = true
        start.user = start.user ?? request.callerUser
        start.turnCaller = request.callerName.map { TurnCaller(id: $0, isToken: request.callerUser != nil) }
        var service = self.engine.service(for: self.caller(of: request))
        service.trace = trace
        do {
            _ = try await service.start(start)
            return nil
        } catch {
            try Task.checkCancellation()
            let isPassing = (error as? MeshError).map { Self.passingCodes.contains($0.code) } ?? false
            guard !isPassing || request.tries >= Self.triesMax else { throw error }
            // An earlier try may have started the run, which then calls back itself.
            guard try await self.engine.actors.record(of: request.run) == nil else { return nil }
            guard let refused = error as? AccessError else { return AgentError(wrapping: error) }
            return AgentError(refused.code.rawValue, refused.message, hint: refused.hint)
        }
    }

    /// The worker's key. A team's actor stays in its namespace also on an admin's worker, as a team's schedule does.
    private func caller(of request: TurnStart) -> Caller {
        var caller = Caller(id: request.key?.id, role: .worker, tokensPerDay: request.key?.tokensPerDay)
        caller.userTokensPerDay = request.key?.userTokensPerDay
        caller.namespace = request.key?.namespace
        if caller.namespace == nil, let path = try? ActorPath(request.actor),
            let team = Namespaces(self.engine.mesh).namespace(ofActor: path)
        {
            if caller.id == nil { caller.enter(team, as: "node:actors") } else { caller.namespace = team }
        }
        return caller
    }

    private static func postponing(_ request: TurnStart) -> TurnAnswer {
        var next = request
        next.tries += 1
        var sending = TurnAnswer.Sending(to: SystemPath.starter(request.run), next.body)
        sending.start = .after(min(Self.pauses.max, Self.pauses.first << UInt64(min(request.tries, 16))))
        return TurnAnswer([], sendings: [sending])
    }
}

extension RetryPolicy {
    /// A start or an outcome outlasts a day's outage, and is then kept as a dead letter.
    static let forActorLinks = RetryPolicy(
        faultsUpTo: 1_000,
        backoff: Backoff(.exponential(thousandths: 2_000), first: .milliseconds(200), max: .seconds(90)))
}

extension Caller {
    var workerKey: WorkerKey? {
        guard var key = self.id.map(WorkerKey.init(id:)) else { return nil }
        (key.tokensPerDay, key.userTokensPerDay) = (self.tokensPerDay, self.userTokensPerDay)
        (key.namespace, key.isLimited) = (self.namespace, self.agents != nil || self.paths != nil)
        return key
    }
}

extension TurnStart {
    /// SDKs compute the same id (docs/reference/worker-protocol.md).
    var run: String {
        SHA256.digest(of: ["actor-run", self.actor, self.message, String(self.index)].map { Array($0.utf8) })
    }

    fileprivate var callbacks: RunCallbacks? {
        guard self.onReply != nil || self.onError != nil else { return nil }
        var callbacks = RunCallbacks(actor: self.actor, run: self.run, onReply: self.onReply, onError: self.onError)
        callbacks.life = self.life
        return callbacks
    }
}
