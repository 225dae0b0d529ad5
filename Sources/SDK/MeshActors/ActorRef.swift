/// A reference to an actor. It stays valid when the actor restarts.
public struct ActorRef<Behavior: ActorBehavior>: Sendable, Hashable, CustomStringConvertible {
    let cell: Cell

    /// The actor's path, such as `/shop/orders/worker`.
    public var path: String { self.cell.path }
    /// Whether the actor accepts messages.
    public var isAlive: Bool { self.cell.isAlive }
    /// The path.
    public var description: String { self.path }

    /// Sends a message without waiting for it to be handled. The messages of one sender arrive in order.
    ///
    /// - Parameters:
    ///   - message: The message.
    ///   - timeout: How long to wait for room in a full mailbox whose policy is ``MailboxOverflow/wait``.
    /// - Throws: ``ActorError`` or `CancellationError`. The message is then a dead letter.
    public func tell(_ message: Behavior.Message, timeout: Duration = .seconds(30)) async throws {
        let posting = try self.cell.post(message)
        if case .done = posting { return }
        try await self.cell.complete(posting, of: message, timeout: timeout)
    }

    /// Sends a message from synchronous code. Returns false, and records a dead letter, if the actor cannot take it now.
    @discardableResult public func offer(_ message: Behavior.Message) -> Bool { self.cell.offer(message) }

    /// Sends a message and returns the reply.
    ///
    /// An idle actor starts the turn on the caller's thread. A timeout or cancellation ends the wait, not the turn.
    ///
    /// - Throws: The actor's own error, ``ActorError`` or `CancellationError`.
    public func ask(
        _ message: Behavior.Message, timeout: Duration = .seconds(30)
    ) async throws -> Behavior.Reply {
        try cast(try await self.cell.reply(to: message, timeout: timeout), at: self.path)
    }

    /// Sends a message, and returns the events that the actor emits for it, followed by the reply.
    ///
    /// The sequence throws what ``ask(_:timeout:)`` would. `timeout` limits each wait of the reader for the actor, and
    /// of the actor for the reader.
    public func askStream(_ message: Behavior.Message, timeout: Duration = .seconds(30)) -> ReplyStream<Behavior> {
        let events = EventBuffer(path: self.path, timeout: timeout)
        do {
            if try self.cell.ask(message, events: events) == nil { throw self.cell.stoppedError }
        } catch {
            events.finish(.failure(error))
        }
        return ReplyStream(reader: EventReader(events))
    }

    /// Stops the actor and its children, and waits for that unless the actor is waiting for the caller.
    ///
    /// The current turn finishes. Queued asks fail, and queued tells become dead letters, unless `draining` lets the
    /// actor handle them first. After the system's `stopTimeout` the actor's task is canceled.
    public func stop(draining: Bool = false) async { await self.cell.stop(draining: draining) }

    /// Waits until the actor has stopped.
    ///
    /// - Throws: ``ActorError`` or `CancellationError`.
    public func waitUntilStopped(timeout: Duration = .seconds(30)) async throws {
        _ = try await self.cell.termination().value(timeout: timeout, path: self.path)
    }

    /// Whether both refer to the same actor. An actor that is spawned later with the same name is another one.
    public static func == (left: Self, right: Self) -> Bool { left.cell === right.cell }
    /// Hashes the actor's identity.
    public func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self.cell)) }
}

extension ActorRef {
    init(checking cell: Cell?, path: String) throws(ActorError) {
        guard let cell else { throw ActorError(.notFound, path: path, "no actor has this path") }
        guard cell.instance?.type is Behavior.Type else {
            throw ActorError(.wrongType, path: path, "the actor is not a \(Behavior.self)")
        }
        self.cell = cell
    }
}
