internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshStore

/// Answers the stored requests for an attempt, so that their runs go to the dispatcher.
///
/// A stored run without `OpenRun.isScheduled` that is queued or executing has such a request in this actor's mailbox,
/// and only its answer moves that run on. Nothing sends new ones.
struct AttemptActor: SharedHandler {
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
        guard Lines.split(envelope.message.body).count == 2, path.segments.count == 4 else {
            throw .refused(MeshError(.invalidArgument, "\(path) takes messages from its run only", accepted: .yes))
        }
        return TurnAnswer([])
    }
}
