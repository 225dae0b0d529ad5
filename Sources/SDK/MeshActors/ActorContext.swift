public import Logging

/// What an actor can do during one message or hook.
public struct ActorContext<Behavior: ActorBehavior>: Sendable {
    let turn: Turn

    @usableFromInline init(turn: Turn) { self.turn = turn }

    /// A reference to this actor.
    public var ref: ActorRef<Behavior> { ActorRef(cell: self.turn.cell) }
    /// This actor's path.
    public var path: String { self.turn.cell.path }
    /// The path of the actor that sent the current message, if an actor did.
    public var sender: String? { self.turn.sender?.path }
    /// The parent's path, or nil for a top-level actor.
    public var parent: String? { self.turn.cell.parent.flatMap { $0.parent == nil ? nil : $0.path } }
    /// The names of the children, sorted.
    public var children: [String] { self.turn.cell.children.map(\.name).sorted() }
    /// The system of this actor.
    public var system: ActorSystem { ActorSystem(root: self.turn.cell.root) }
    /// The system's logger, with the path as the metadata `actor`.
    public var logger: Logger { self.turn.cell.logger }

    /// Starts a child that this actor supervises, and that stops with it.
    ///
    /// The parameters are those of ``ActorSystem/spawn(_:mailbox:middleware:_:)``.
    @discardableResult @inlinable public func spawn<Child: ActorBehavior>(
        _ name: String? = nil, mailbox: any Mailbox = .bounded(), middleware: [any ActorMiddleware] = [],
        _ make: @escaping @Sendable () -> Child
    ) async throws -> ActorRef<Child> {
        try await self.spawn(name, .of(make), mailbox: mailbox, middleware: middleware)
    }

    @usableFromInline func spawn<Child>(
        _ name: String?, _ instance: Instance, mailbox: any Mailbox, middleware: [any ActorMiddleware]
    ) async throws -> ActorRef<Child> {
        ActorRef(cell: try await self.turn.cell.spawn(name, instance, mailbox: mailbox, middleware: middleware))
    }

    /// Returns the child with this name.
    public func child<Child: ActorBehavior>(
        _ name: String, as _: Child.Type = Child.self
    ) throws(ActorError) -> ActorRef<Child> {
        try ActorRef(checking: self.turn.cell.child(name), path: "\(self.path)/\(name)")
    }

    /// Sends an event to the caller of ``ActorRef/askStream(_:timeout:)``, and waits while 256 events are unread.
    ///
    /// - Returns: False if nobody reads: the message came by `tell` or `ask`, or the reader has left.
    @discardableResult public func emit(_ event: Behavior.Event) async -> Bool {
        await self.turn.events?.emit(event) ?? false
    }

    /// Stops this actor after the current turn.
    public func stop() { self.turn.cell.requestStop() }
}
