public import Logging
public import ServiceLifecycle

/// A tree of actors in this process.
///
/// ```swift
/// let system = ActorSystem("shop")
/// let counter = try await system.spawn("visits") { Counter() }
/// try await counter.tell(1)
/// print(try await counter.ask(2))  // 3
/// await system.shutdown()
/// ```
public struct ActorSystem: Sendable {
    /// The settings of a system.
    public struct Configuration: Sendable {
        /// How top-level actors are supervised. With nil they resume, and stop after ten failures in a row.
        public var supervision: Supervision?
        /// Middleware for every actor. It runs outside the actor's own.
        public var middleware: [any ActorMiddleware]
        /// How long the hooks of a start or restart may take.
        public var startTimeout: Duration
        /// How long a stop may take until the actor's task is canceled. Two seconds later the task is abandoned.
        public var stopTimeout: Duration
        /// How many dead letters are kept.
        public var deadLetterLimit: Int

        /// Creates settings.
        public init(
            supervision: Supervision? = nil, middleware: [any ActorMiddleware] = [],
            startTimeout: Duration = .seconds(10), stopTimeout: Duration = .seconds(10), deadLetterLimit: Int = 10_000
        ) {
            self.supervision = supervision
            self.middleware = middleware
            self.startTimeout = startTimeout
            self.stopTimeout = stopTimeout
            self.deadLetterLimit = deadLetterLimit
        }
    }

    let root: Cell

    init(root: Cell) { self.root = root }

    /// Creates a system whose paths begin with `/name`. Its actors live until they stop or ``shutdown()`` is called.
    public init(
        _ name: String = "system", configuration: Configuration = Configuration(),
        logger: Logger = Logger(label: "mesh.actors")
    ) {
        self.root = Cell(
            name: name, path: "/\(name)", parent: nil, environment: Environment(configuration, logger: logger),
            instance: nil, mailbox: .bounded(0), middleware: [])
        self.root.adopt(supervision: configuration.supervision, idleTimeout: nil)
    }

    /// The messages that were told but not delivered.
    public var deadLetters: DeadLetters { self.root.environment.deadLetters }

    /// Starts a top-level actor, and returns when its `started` hook has run.
    ///
    /// - Parameters:
    ///   - name: The last segment of the path, unique among its siblings. With nil, one is generated.
    ///   - mailbox: Holds the messages that arrive while the actor is busy.
    ///   - middleware: Runs around each message.
    ///   - make: Creates the first instance, and a new one for each restart.
    /// - Returns: A reference to the actor.
    /// - Throws: ``ActorError`` or `CancellationError`.
    @discardableResult @inlinable public func spawn<Behavior: ActorBehavior>(
        _ name: String? = nil, mailbox: any Mailbox = .bounded(), middleware: [any ActorMiddleware] = [],
        _ make: @escaping @Sendable () -> Behavior
    ) async throws -> ActorRef<Behavior> {
        try await self.spawn(name, .of(make), mailbox: mailbox, middleware: middleware)
    }

    @usableFromInline func spawn<Behavior>(
        _ name: String?, _ instance: Instance, mailbox: any Mailbox, middleware: [any ActorMiddleware]
    ) async throws -> ActorRef<Behavior> {
        ActorRef(cell: try await self.root.spawn(name, instance, mailbox: mailbox, middleware: middleware))
    }

    /// Returns the actor at a path such as `/shop/orders/worker`, or `orders/worker` relative to the system.
    public func actor<Behavior: ActorBehavior>(
        at path: String, as _: Behavior.Type = Behavior.self
    ) throws(ActorError) -> ActorRef<Behavior> {
        try ActorRef(checking: self.cell(at: path), path: path)
    }

    /// Stops all actors, children before their parents, and waits for that. The system then refuses new actors.
    public func shutdown() async { await self.root.stop(draining: false) }

    func cell(at path: String) -> Cell? {
        var rest = path[...]
        if path.hasPrefix("/") {
            guard path.hasPrefix(self.root.path + "/") else { return nil }
            rest = path.dropFirst(self.root.path.count)
        }
        let cell = rest.split(separator: "/").reduce(Optional(self.root)) { $0?.child(String($1)) }
        return cell?.instance == nil ? nil : cell
    }
}

extension ActorSystem: Service {
    /// Waits for a graceful shutdown or for cancellation, and then stops all actors.
    public func run() async throws {
        try? await gracefulShutdown()
        await self.shutdown()
    }
}
