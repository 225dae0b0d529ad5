public import MeshCore
public import MeshMailboxes
public import MeshPlacement

/// Makes the runners of a kind whose turns run outside of the node. Unlike a handler, a runner needs no task.
public protocol TurnRunners: Sendable {
    /// The member that should host a new activation. Nil leaves the choice to the leader's node.
    func preferredHost(for definition: ActorDefinition) -> NodeID?
    /// `wake` is called whenever an actor that found no worker may find one. It replaces an earlier one.
    func observeWorkers(_ wake: @escaping @Sendable () -> Void)
    /// Whether any member has a worker for these actors. A worker that is draining can only finish a turn.
    func isServed(_ definition: ActorDefinition, mayBeInTurn: Bool) -> Bool
    /// The actor's leader waits for a `wake`.
    func noteUnserved(_ path: ActorPath, of definition: ActorDefinition)
    /// The runner does nothing before its first `advance`.
    func runner(for path: ActorPath, definition: ActorDefinition, host: any TurnHost) throws(HandlerStartError)
        -> any TurnRunner
}

/// Runs the turns of one activation in their order, and keeps its state.
public protocol TurnRunner: Sendable {
    /// Only queues the command. The host calls it under its lock, which keeps the commands in order.
    func add(_ command: TurnCommand)
    /// Performs the queued commands without blocking. It may call the host, so the caller must hold no lock.
    func advance()
}

/// What a host wants of a runner.
public enum TurnCommand: Sendable {
    /// Without a state, the turn builds on the one before it, which may still be running.
    case run(TurnOrder, ActorState?)
    /// Answers a `TurnHost.read`.
    case page(TurnRead.Page)
    /// Drops the turns that have not finished. The runner answers with `ended`.
    case end
}

/// The node's side of one runner. Any of these calls may give the runner further commands.
public protocol TurnHost: Sendable {
    func started()
    /// Reports the oldest turn, and takes the changes out of `state`. If the host refuses them, it ends the runner.
    func finished(
        _ order: TurnOrder, _ outcome: Result<TurnAnswer, TurnFailure>, state: inout ActorState, after time: Duration)
    /// The oldest turn waits for room in its worker. Nil says that the wait is over.
    func waits(because reason: String?)
    /// For the oldest turn. The host answers with `page`, or with `end` if the turn is discarded.
    func read(_ read: TurnRead)
    /// The runner begins no further turn.
    func gone()
    /// The last call. It has an error if the runner could not start.
    func ended(_ error: HandlerStartError?)
}
