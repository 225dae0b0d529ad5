internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

/// Activations of built-in and other inline actors: their turns are short and wait for nothing, so they run within the turn of their shard.
struct InlineTurns: Sendable {
    private struct Key: Hashable, Sendable {
        var group: GroupID
        var activation: ActivationID
    }

    private var states: [Key: ActorState] = [:]

    var count: Int { self.states.count }

    /// - Parameter wall: milliseconds since 1970.
    mutating func run(
        _ order: TurnOrder, _ actor: any InlineActor, of group: GroupID, at wall: UInt64
    ) -> PartitionRequest {
        let key = Key(group: group, activation: order.activation)
        // The first order brings what the actor remembers; without it nobody here knows.
        guard var state = order.state.map({ ActorState(entries: $0) }) ?? self.states[key] else {
            return .disowned(order.activation)
        }
        self.states[key] = state
        let end: TurnReport.End
        do throws(MeshError) {
            let answer = try actor.turn(order.envelope, path: order.path, at: wall, state: &state)
            if let excess = state.excess(at: order.path) {
                return .turn(TurnReport(order.activation, number: order.number, .failed(.invalidResult, excess)))
            }
            let changes = state.takeChanges()
            var random = SystemRandomNumberGenerator()
            end = .finished(
                answer.result(changes, keys: state.count, at: wall, trace: order.envelope.trace, using: &random))
            self.states[key] = state
        } catch {
            // What it did to its copy of the state is forgotten with it.
            end = .failed(FailureType(error.code.rawValue), error)
        }
        return .turn(TurnReport(order.activation, number: order.number, end))
    }

    mutating func release(_ activation: ActivationID, of group: GroupID) {
        self.states[Key(group: group, activation: activation)] = nil
    }
}
