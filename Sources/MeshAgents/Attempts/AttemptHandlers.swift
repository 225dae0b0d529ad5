internal import Logging
internal import MeshAPI
internal import MeshCore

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
            try await self.execute(String(id), dispatch: dispatch, definition)
        } catch {
            if !Task.isCancelled {
                self.service.logger.warning("an attempt ended early", metadata: ["run": "\(id)", "reason": "\(error)"])
            }
        }
        guard !Task.isCancelled else { throw .crashed("the node stopped the attempt") }
        return TurnAnswer([])
    }

    private func execute(_ id: String, dispatch: Int, _ definition: StoredAgent) async throws {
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
            .run(definition)
    }
}
