internal import DequeModule
internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import Synchronization

/// Runs the turns of actors in workers.
struct WorkerActors: TurnRunners {
    let hub: WorkerHub

    func preferredHost(for definition: ActorDefinition) -> NodeID? {
        self.hub.served(definition).flatMap(self.hub.expectActivation)
    }

    func observeWorkers(_ wake: @escaping @Sendable () -> Void) { self.hub.state.withLock { $0.unserved.wake = wake } }

    func isServed(_ definition: ActorDefinition, mayBeInTurn: Bool) -> Bool {
        guard let actor = self.hub.served(definition), !self.hub.hasWorker(for: actor.anyWorker) else { return true }
        return mayBeInTurn && self.hub.workers.contains { $0.draining && $0.actors.contains(actor.spec.name) }
    }

    func noteUnserved(_ path: ActorPath, of definition: ActorDefinition) {
        if let actor = self.hub.served(definition) { self.hub.noteUnserved(path, of: actor) }
    }

    func runner(for path: ActorPath, definition: ActorDefinition, host: any TurnHost) throws(HandlerStartError)
        -> any TurnRunner
    {
        guard let actor = self.hub.served(definition) else { throw HandlerStartError("no worker has defined \(path)") }
        return WorkerRunner(WorkerActivation(of: path, actor, hub: self.hub, host: host))
    }
}

/// Feeds one activation its inputs in order. The first thread to bring one does the work, without holding a lock.
final class WorkerRunner: TurnRunner {
    private struct State {
        /// Nil while a thread works on it.
        var activation: WorkerActivation?
        /// The leader limits the orders, and a link ends at the first frame that no order has asked for.
        var inputs: Deque<WorkerActivation.Input> = [.start]
    }

    private let state: Mutex<State>

    init(_ activation: WorkerActivation) { self.state = Mutex(State(activation: activation)) }

    func add(_ command: TurnCommand) { self.state.withLock { $0.inputs.append(.command(command)) } }

    func post(_ input: WorkerActivation.Input) {
        self.state.withLock { $0.inputs.append(input) }
        self.advance()
    }

    func advance() {
        guard var activation = self.state.withLock({ $0.activation.take() }) else { return }
        var isDone = false
        while !isDone {
            while let input = self.state.withLock({ $0.inputs.popFirst() }) { activation.step(input, in: self) }
            // Only now, since an input may have ended the turns that wait.
            activation.sendTurns(in: self)
            isDone = self.state.withLock { state in
                guard state.inputs.isEmpty else { return false }
                (state.activation, state.inputs) = (activation, [])
                return true
            }
        }
    }
}
