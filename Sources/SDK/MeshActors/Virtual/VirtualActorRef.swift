/// A reference to one path of a virtual actor in this process. It is valid whether or not the actor is active.
public struct VirtualActorRef<Actor: VirtualActor>: Sendable {
    let registry: VirtualActorRegistry
    let address: VirtualActorRegistry.Address

    /// The path, such as `/carts/ann`.
    public var path: String { self.address.path }
    /// Whether the actor is in memory.
    public var isActive: Bool { self.registry.activeCell(at: self.path) != nil }

    /// Sends a message without waiting for it to be handled. `timeout` limits the wait for room in the mailbox.
    public func tell(_ message: Actor.Message, timeout: Duration = .seconds(30)) async throws {
        try await self.registry.tell(message, to: self.address, timeout: timeout)
    }

    /// Sends a message and returns the reply, once the turn's state is in the store.
    ///
    /// - Throws: The error of the actor or the store, ``ActorError`` or `CancellationError`.
    @concurrent public func ask(_ message: Actor.Message, timeout: Duration = .seconds(30)) async throws -> Actor.Reply
    {
        while true {
            guard let reply = try self.registry.cell(for: self.address).ask(message) else { continue }
            return try cast(try await reply.value(timeout: timeout, path: self.path), at: self.path)
        }
    }

    /// Lets the actor handle its waiting messages, for at most `stopTimeout`, and then removes it from memory. Its
    /// state and timers stay.
    public func deactivate() async { await self.registry.activeCell(at: self.path)?.stop(draining: true) }
}
