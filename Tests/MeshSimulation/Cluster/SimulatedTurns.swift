internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft
internal import MeshRuntime

/// What the actors of a node do with their messages, and how they fail.
struct SimulatedTurns {
    private struct Name: Hashable {
        var group: GroupID
        var id: ActivationID
    }

    /// Of inline activations; those of programs are in `Residences`.
    private var states: [Name: ActorState] = [:]
    private var random: RandomSource
    /// Turns fail now and then.
    var fails = true
    /// On one node in four often: then what waits behind a message that failed is there while it fails.
    private let failures: Int

    init(random: RandomSource) {
        self.random = random
        self.failures = self.random.below(4) == 0 ? 16 : 1
    }

    mutating func release(_ id: ActivationID, of group: GroupID) { self.states[Name(group: group, id: id)] = nil }

    mutating func runInline(_ order: TurnOrder, of group: GroupID, wall: UInt64) -> PartitionRequest {
        let name = Name(group: group, id: order.activation)
        guard var state = order.state.map(ActorState.init(entries:)) ?? self.states[name] else {
            return .disowned(order.activation)
        }
        let end = self.turn(order, &state, wall: wall)
        self.states[name] = state
        return .turn(TurnReport(order.activation, number: order.number, end))
    }

    mutating func turn(_ order: TurnOrder, _ state: inout ActorState, wall: UInt64) -> TurnReport.End {
        if self.fails {
            switch self.random.below(128) {
            case ..<self.failures:
                return .failed(.crashed, MeshError(.handlerFailed, "crashed, as simulated", accepted: .yes))
            case 16..<20 where !order.isCommitted && !order.isEphemeral: return .wantsCommit
            // The activation lives on, and could run the next message at once.
            case 20..<20 + self.failures:
                return .failed(FailureType("busy"), MeshError(.handlerFailed, "busy, as simulated", accepted: .yes))
            default: break
            }
        }
        let before = state
        do {
            var result = try self.result(of: order, &state, wall: wall)
            result.changes = state.takeChanges()
            result.keys = state.count
            return .finished(result)
        } catch {
            state = before
            let failure = error as? MeshError ?? MeshError(.internalError, "\(error)", accepted: .yes)
            return .failed(FailureType(failure.code.rawValue), failure)
        }
    }

    private mutating func result(of order: TurnOrder, _ state: inout ActorState, wall: UInt64) throws -> TurnResult {
        let body = order.envelope.message.body
        if let chain = ChainActor(order.path) {
            // A message that it passed on was given up: that is news, and not one of those to write down.
            if order.envelope.kind == .failure { return TurnResult() }
            return try chain.turn(body, state: &state, wall: wall, random: &self.random)
        }
        guard let builtIn = BuiltIn(order.path) else { throw MeshError(.notFound, "nobody answers at \(order.path)") }
        return try builtIn.turn(order.envelope, at: wall, state: &state)
            .result([], keys: 0, at: wall, using: &self.random)
    }
}
