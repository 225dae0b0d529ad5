internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshStore
internal import MeshWorkers

/// Executes attempts while the mesh has members of protocol 7, whose run actors know no dispatcher.
///
/// The run actor asks this hosted actor for one long turn. However the turn ends, its answer makes the run actor dispatch
/// again if the run still needs it. Once all members are upgraded it answers at once, and the dispatcher takes over.
struct AttemptActor: SharedHandler {
    /// The answer if the turn has claimed no attempt.
    static let deferred = Array("deferred".utf8)

    let engine: Engine

    /// Its placement also serves `meshnode explain`.
    var kind: HandlerKind {
        let execution = HandlerKind.Execution.hosted(self, activationsMax: self.engine.settings.activationsMax) {
            path in
            self.engine.executor.placement(of: path.segments.dropFirst(2).first.map(String.init) ?? "")
        }
        return HandlerKind(name: SystemPath.attempt.rawValue, execution: execution, idleTimeout: .milliseconds(500))
    }

    func handle(_ envelope: Envelope, path: ActorPath, state: inout ActorState) async throws(TurnFailure) -> TurnAnswer
    {
        let lines = Lines.split(envelope.message.body)
        guard lines.count == 2, path.segments.count == 4, let dispatch = try? JSON.decode(Int.self, from: lines[0]),
            let definition = try? JSON.decode(StoredAgent.self, from: lines[1])
        else { throw .refused(MeshError(.invalidArgument, "\(path) takes messages from its run only", accepted: .yes)) }
        guard !self.engine.mesh.supports(.dispatcher) else { return TurnAnswer(Self.deferred) }
        let agent = String(path.segments[2])
        let run = String(path.segments[3])
        var hasClaimed = true
        if let hub = self.engine.workers, definition.kind == WorkerRegistry.kind {
            let keepsWaiting: (Duration) async throws -> Bool = { waited in
                guard let error = self.engine.executor.unavailability(of: agent) else {
                    guard waited >= .seconds(1) else { return true }
                    // A run actor that cannot be reached does not cost the run its place.
                    let current = try? await self.engine.actors.record(of: run)?.open?.dispatch == dispatch
                    return current != false && !self.engine.mesh.supports(.dispatcher)
                }
                _ = try await self.engine.actors.call(
                    SystemPath.run(run), RunActor.Command.refused(error), as: Ignored.self)
                return false
            }
            hasClaimed =
                (try? await hub.withChannel(to: .agent(agent), keepsWaiting: keepsWaiting) {
                    await self.execute(run, dispatch, definition, on: $0)
                }) != nil
        } else {
            await self.execute(run, dispatch, definition, on: nil)
        }
        guard !Task.isCancelled else { throw .crashed("the node stopped the attempt") }
        return TurnAnswer(hasClaimed ? [] : Self.deferred)
    }

    private func execute(_ run: String, _ dispatch: Int, _ definition: StoredAgent, on channel: WorkerChannel?) async {
        let slot = Slot(
            for: run, room: self.engine.room.force(), lease: nil, code: nil, in: self.engine)
        await self.engine.executor.attempt(in: slot, on: channel) {
            // An older run actor answers with the verdict alone. The attempt checks whose claim the record has.
            _ = try await self.engine.executor.claim(dispatch, in: slot)
            return Launch(definition: definition, snapshot: [])
        }
    }
}

// The run actor's side.
extension RunMachine {
    /// A message that has found no node for so long is given up.
    private static let dispatchLife: UInt64 = 7 * 86_400_000
    private static let redispatch = (milliseconds: 500, doublingsMax: 5, hashFactor: 37)

    mutating func askAttemptActor(after milliseconds: UInt64) {
        guard let open = self.record.open, let definition = self.turn.state[RunActor.definitionKey] else { return }
        var sending = TurnAnswer.Sending(
            to: SystemPath.attempt(self.record.agent, self.turn.runID), Lines.join(open.dispatch, [definition]))
        sending.asks = true
        sending.reference = String(open.dispatch)
        sending.life = Self.dispatchLife
        if milliseconds > 0 { sending.start = .after(milliseconds) }
        self.turn.answer.sendings.append(sending)
    }

    /// The attempt actor's turn has ended, or its message was given up.
    mutating func attemptActorAnswered(dispatch: Int) {
        guard let open = self.record.open, open.dispatch == dispatch, !open.isParked else { return }
        guard open.claim == nil else { return self.dispatchAgain() }
        // From half a second to half a minute, spread so that a backlog does not return all at once.
        let hash = self.turn.runID.utf8.reduce(0) { $0 + Int($1) } * Self.redispatch.hashFactor
        let first = UInt64(Self.redispatch.milliseconds + hash % Self.redispatch.milliseconds)
        let pause = first << min(open.dispatch - 1, Self.redispatch.doublingsMax)
        self.dispatch(after: self.engine.mesh.supports(.dispatcher) ? 0 : pause)
    }
}
