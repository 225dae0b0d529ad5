/// An actor's behavior without its type, so that `Cell` is not generic and is compiled once.
///
/// Unchecked: only the cell's task uses `current`, a cell has one task at a time, and the cell's lock orders those tasks.
@usableFromInline final class Instance: @unchecked Sendable {
    /// One value of the behavior, from a start to the next restart or stop.
    @usableFromInline struct Incarnation {
        let supervision: Supervision
        let idleTimeout: Duration?
        let start: ((any Error)?, Turn) async throws -> Void
        let receive: (any Sendable, Turn) async throws -> any Sendable
        let stop: (Turn) async -> Void

        @usableFromInline init(
            supervision: Supervision, idleTimeout: Duration?,
            start: @escaping ((any Error)?, Turn) async throws -> Void,
            receive: @escaping (any Sendable, Turn) async throws -> any Sendable, stop: @escaping (Turn) async -> Void
        ) {
            self.supervision = supervision
            self.idleTimeout = idleTimeout
            self.start = start
            self.receive = receive
            self.stop = stop
        }
    }

    let type: any ActorBehavior.Type
    private let make: @Sendable () -> Incarnation
    /// Only what is needed after the start, to keep an idle actor small.
    private(set) var current: (receive: (any Sendable, Turn) async throws -> any Sendable, stop: (Turn) async -> Void)?

    @usableFromInline init(type: any ActorBehavior.Type, make: @escaping @Sendable () -> Incarnation) {
        self.type = type
        self.make = make
    }

    /// Inlinable, so that the closures are specialized for the caller's type. Generic async code is much slower.
    @inlinable static func of<Behavior: ActorBehavior>(_ make: @escaping @Sendable () -> Behavior) -> Instance {
        Instance(type: Behavior.self) {
            var behavior = make()
            let policy = behavior.stopPolicy
            let isLast = policy.isLast
            return Incarnation(
                supervision: behavior.supervision, idleTimeout: policy.idleTimeout,
                start: { error, turn in
                    if let error { try await behavior.restarted(after: error, context: ActorContext(turn: turn)) }
                    try await behavior.started(context: ActorContext(turn: turn))
                },
                receive: { message, turn in
                    let context = ActorContext<Behavior>(turn: turn)
                    let message = try cast(message, to: Behavior.Message.self, at: context.path)
                    let reply = try await behavior.receive(message, context: context)
                    if isLast?(message) == true { context.stop() }
                    return reply
                },
                stop: { await behavior.stopped(context: ActorContext(turn: $0)) })
        }
    }

    func start(after error: (any Error)?, in turn: Turn) async throws {
        let incarnation = self.make()
        turn.cell.adopt(supervision: incarnation.supervision, idleTimeout: incarnation.idleTimeout)
        try await incarnation.start(error, turn)
        self.current = (incarnation.receive, incarnation.stop)
    }

    func stop(in turn: Turn) async { await self.current.take()?.stop(turn) }
}
