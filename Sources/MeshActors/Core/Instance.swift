/// An actor's behavior without its type, so that `Cell` is not generic and is compiled once, optimized.
protocol AnyInstance: AnyObject, Sendable {
    func start(after error: (any Error)?, in turn: Turn) async throws
    func receive(_ message: any Sendable, in turn: Turn) async throws -> any Sendable
    func stop(in turn: Turn) async
}

/// Unchecked: only the cell's task calls it, a cell has one task at a time, and the cell's lock orders those tasks.
final class Instance<Behavior: ActorBehavior>: AnyInstance, @unchecked Sendable {
    /// A class, since an optional of a generic type needs a metadata lookup for each use.
    private final class Living {
        var behavior: Behavior

        init(_ behavior: Behavior) { self.behavior = behavior }
    }

    private let make: @Sendable () -> Behavior
    private var living: Living?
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
        self.living = Living(behavior)
    }

    func receive(_ message: any Sendable, in turn: Turn) async throws -> any Sendable {
        let message = try cast(message, to: Behavior.Message.self, at: turn.cell.path)
        guard let living = self.living else { throw turn.cell.stoppedError }
        let reply = try await living.behavior.receive(message, context: ActorContext(turn: turn))
        if self.isLast?(message) == true { turn.cell.requestStop() }
        return reply
    }

    func stop(in turn: Turn) async {
        await self.living.take()?.behavior.stopped(context: ActorContext(turn: turn))
    }
}
