internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import Synchronization

// Activations whose turns a `TurnRunner` runs. They have no task: whichever thread brings an input does the work.
extension HostedTurns {
    private struct RunnerHost: TurnHost {
        let hosted: HostedTurns
        let key: Key
        let subject: TurnObserver.Subject

        func started() { self.hosted.step(.started, of: self.key) }

        func finished(
            _ order: TurnOrder, _ outcome: Result<TurnAnswer, TurnFailure>, state: inout ActorState,
            after time: Duration
        ) {
            let end = self.hosted.end(of: order, outcome, &state)
            self.hosted.observer.end(order, of: self.subject, as: end, after: time)
            // The runner has the only copy of the state, so that a turn changes it in place.
            self.hosted.step(.finished(end, ActorState()), of: self.key)
        }

        func waits(because reason: String?) { self.hosted.step(.waits(reason: reason ?? ""), of: self.key) }

        func read(_ read: TurnRead) { self.hosted.step(.read(read), of: self.key) }

        func gone() { self.hosted.step(.gone, of: self.key) }

        func ended(_ error: HandlerStartError?) { self.hosted.ended(self.key, error) }
    }

    func start(_ key: Key, _ definition: ActorDefinition, by runners: any TurnRunners) throws(HandlerStartError) {
        let subject = TurnObserver.Subject(name: definition.name, hasMethods: self.kinds.methods(at: key.path) != nil)
        let host = RunnerHost(hosted: self, key: key, subject: subject)
        let runner = try runners.runner(for: key.path, definition: definition, host: host)
        let isWanted = self.state.withLock { state in
            if state.ending.contains(key) { return false }
            state.runners[key] = runner
            return true
        }
        if isWanted { runner.advance() } else { self.ended(key, nil) }
    }
}
