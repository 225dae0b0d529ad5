/// An actor's behavior without its type, so that `Cell` is not generic and is compiled once, optimized.
protocol AnyInstance: AnyObject, Sendable {
    func start(after error: (any Error)?, in turn: Turn) async throws
    func receive(_ message: any Sendable, in turn: Turn) async throws -> any Sendable
    func stop(in turn: Turn) async
}

/// Unchecked: only the cell's task calls it, a cell has one task at a time, and the cell's lock orders those tasks.
final class Instance<Behavior: ActorBehavior>: AnyInstance, @unchecked Sendable {
    private let make: @Sendable () -> Behavior
    private var behavior: Behavior?
    private var isLast: (@Sendable (Behavior.Message) -> Bool)?

    init(_ make: @escaping @Sendable () -> Behavior) { self.make = make }

    func start(after error: (any Error)?, in turn: Turn) async throws {
        var behavior = self.make()
        var idleTimeout: Duration?
        self.isLast = nil
        switch behavior.stopPolicy {
        case .never: break
        case .oneTime: self.isLast = { _ in true }
        case .afterMessage(let isLast): self.isLast = isLast
        case .afterIdle(let timeout): idleTimeout = timeout
        }
        turn.cell.adopt(supervision: behavior.supervision, idleTimeout: idleTimeout)
        if let error { try await behavior.restarted(after: error, context: ActorContext(turn: turn)) }
        try await behavior.started(context: ActorContext(turn: turn))
        self.behavior = behavior
    }

    func receive(_ message: any Sendable, in turn: Turn) async throws -> any Sendable {
        let message = try cast(message, to: Behavior.Message.self, at: turn.cell.path)
        guard let reply = try await self.behavior?.receive(message, context: ActorContext(turn: turn)) else {
            throw turn.cell.stoppedError
        }
        if self.isLast?(message) == true { turn.cell.requestStop() }
        return reply
    }

    func stop(in turn: Turn) async {
        await self.behavior?.stopped(context: ActorContext(turn: turn))
        self.behavior = nil
    }
}
