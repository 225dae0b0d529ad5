internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshWorkers

/// The attempt actor: one long turn executes a run's function. It has no state.
///
/// The mesh delivers a lost turn again unchanged, so each execution first claims a new attempt number. However the turn
/// ends, its answer tells the run actor to dispatch again if the run still needs it.
struct AttemptHandlers: ActorHandlers, ActorHandler {
    let service: AgentService

    func withHandler(
        for path: ActorPath, definition: ActorDefinition, _ turns: (any ActorHandler) async -> Void
    ) async throws(HandlerStartError) {
        await turns(self)
    }

    func untilGone() async {
        let (never, continuation) = AsyncStream.makeStream(of: Void.self)
        for await _ in never {}
        continuation.finish()
    }

    func handle(_ envelope: Envelope, path: ActorPath, state: inout ActorState) async throws(TurnFailure) -> TurnAnswer
    {
        let lines = Lines.split(envelope.message.body)
        guard lines.count == 2, let id = path.segments.last, let dispatch = try? JSON.decode(Int.self, from: lines[0]),
            let definition = try? JSON.decode(StoredAgent.self, from: lines[1])
        else { throw .refused(MeshError(.invalidArgument, "\(path) takes messages from its run only", accepted: .yes)) }
        do {
            if let hub = self.service.workers, definition.kind == WorkerRegistry.kind {
                try await self.execute(String(id), dispatch: dispatch, definition, on: hub)
            } else {
                try await self.execute(String(id), dispatch: dispatch) {
                    try await self.service.catalog.load(definition).function($0)
                }
            }
        } catch WorkerHub.Refusal.later {
            return TurnAnswer(RunActor.deferred)
        } catch WorkerHub.Refusal.abandoned {
            // The run has ended, or has a later dispatch.
        } catch {
            if !Task.isCancelled {
                self.service.logger.warning("an attempt ended early", metadata: ["run": "\(id)", "reason": "\(error)"])
            }
        }
        guard !Task.isCancelled else { throw .crashed("the node stopped the attempt") }
        return TurnAnswer([])
    }

    /// Waits for a worker before it claims an attempt, so that a run without one stays pending and loses no attempts.
    private func execute(_ id: String, dispatch: Int, _ definition: StoredAgent, on hub: WorkerHub) async throws {
        let contract = try self.service.catalog.load(definition).contract
        let keepsWaiting: (Duration) async throws -> Bool = { waited in
            if let error = self.unavailability(of: contract.name, on: hub) {
                let refusal = RunActor.Command.refused(error)
                _ = try await self.service.actors.call(SystemPath.run(id), refusal, as: Ignored.self)
            } else if waited < .seconds(1) {
                return true
            }
            // A run actor that cannot be reached does not cost the run its place.
            do { return try await self.service.record(of: id)?.open?.dispatch == dispatch } catch { return true }
        }
        try await hub.withChannel(to: .agent(contract.name), keepsWaiting: keepsWaiting) { channel in
            try await self.execute(id, dispatch: dispatch) {
                try await WorkerExecution($0, contract: contract, channel: channel).output()
            }
        }
    }

    /// Why a run that has not begun fails instead of waiting for a worker.
    private func unavailability(of agent: String, on hub: WorkerHub) -> AgentError? {
        let workers = hub.workers.filter { !$0.draining && $0.agents.contains(agent) }
        guard workers.allSatisfy({ $0.inactive.contains(agent) }) else { return nil }
        guard workers.isEmpty else {
            return AgentError("not_available", "\(agent) is not active", hint: "its 'active_when' condition is false")
        }
        guard self.service.settings.isEphemeral else { return nil }
        return AgentError(
            "not_available", "no worker serves \(agent)", hint: "start one, or make a durable call, which waits for it")
    }

    private func execute(
        _ id: String, dispatch: Int, _ function: @escaping @Sendable (RunContext) async throws -> JSONValue
    ) async throws {
        let mesh = self.service.actors.mesh
        let actors = self.service.actors.persistent
        let inbox = Attempt.Inbox(period: min(.seconds(1), self.service.settings.parkAfter))
        let subscription = self.service.live.subscribe(to: .attempt(id)) { inbox.invalidate() }
        defer { withExtendedLifetime(subscription) {} }
        let claim = RunActor.Command.claim(
            dispatch: dispatch, token: randomID(), host: mesh.localNode.description, node: mesh.name(of: mesh.localNode)
        )
        guard
            case .accepted(let number) = try await actors.call(SystemPath.run(id), claim, as: RunActor.Verdict.self)
                .answer,
            let history = try await actors.history(of: id)
        else { return }
        try await Attempt(number: number, history: history, inbox: inbox, actors: actors, service: self.service)
            .run(function)
    }
}
