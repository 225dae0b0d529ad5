internal import MeshAPI
internal import MeshCapabilities
internal import MeshCore
internal import MeshJournal
internal import MeshMailboxes
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// Moves large values between a run's blobs and the messages of actors. A run actor never waits, so it cannot do that.
///
/// It stores an actor's reply for the run, and reads a run's output for the actor that has started it. It has no state.
struct LargeReplies: SharedHandler {
    let engine: Engine

    var kind: HandlerKind {
        let execution = HandlerKind.Execution.hosted(self, activationsMax: 256) { _ in ActorPlacement() }
        var kind = HandlerKind(name: SystemPath.relay.rawValue, execution: execution, idleTimeout: .seconds(1))
        kind.retry = .forActorLinks
        return kind
    }

    func handle(_ envelope: Envelope, path: ActorPath, state: inout ActorState) async throws(TurnFailure) -> TurnAnswer
    {
        var turn = ActorTurn(path: path, now: wallClock())
        do { try await self.relay(envelope, in: &turn) } catch is DecodingError {
            throw .refused(MeshError(.invalidArgument, "\(path) takes messages from its run only", accepted: .yes))
        } catch {
            throw .crashed("\(error)")
        }
        return turn.answer
    }

    private func relay(_ envelope: Envelope, in turn: inout ActorTurn) async throws {
        let actors = self.engine.actors.persistent
        guard let callback = envelope.callback else {
            let output = try JSON.decode(LargeOutput.self, from: envelope.message.body)
            var end = StepEnd(key: "")
            end.blob = output.blob
            output.to.send(.success(try await actors.loadingLargeValues(of: end).result ?? .null), in: &turn)
            return turn.release(output.blob)
        }
        let ticket = try JSON.decode(ActorMessage.Ticket.self, from: callback.call)
        let run = turn.runID
        guard let record = try await actors.record(of: run), record.open != nil else { return }
        let end = try await actors.storing(StepEnd(of: callback.outcome, at: ticket.step, in: record))
        turn.tell(SystemPath.run(run), RunActor.Command.actorAnswered(ticket, end))
    }
}
