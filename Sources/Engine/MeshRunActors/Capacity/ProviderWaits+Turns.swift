internal import MeshCore
internal import MeshJournal
internal import MeshStore

extension ProviderWaits {
    /// Nil ends the step's wait.
    mutating func set(_ call: Call?, at key: String, in turn: inout ActorTurn) {
        let before = Set(self.calls.values.map(\.gate))
        self.calls[key] = call
        for gate in before.subtracting(self.calls.values.map(\.gate)) {
            self.admitted.removeAll { $0 == gate }
            turn.leave(Gate(path: gate, capacity: Self.gateCapacity))
        }
        guard let gate = call?.gate, !before.contains(gate), let path = try? ActorPath(gate) else { return }
        turn.tell(path, GateActor.Command.enter(run: turn.runID, capacity: Self.gateCapacity))
    }
}
