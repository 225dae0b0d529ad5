/// Code that runs around each message of an actor. The first middleware in a list is the outermost.
public protocol ActorMiddleware: Sendable {
    /// Returns the reply, usually that of `next(envelope.message)`.
    ///
    /// It may pass another message, return another reply, or not call `next`. A value of another type than the actor's
    /// gives ``ActorError/Code/wrongType``.
    func receive(_ envelope: Envelope, at path: String, next: MiddlewareChain) async throws -> any Sendable

    /// Runs once, before the actor's first `started` hook.
    func started(_ path: String) async
    /// Runs between the old and the new instance of a restart.
    func restarted(_ path: String, after error: any Error) async
    /// Runs once, after the actor's last `stopped` hook.
    func stopped(_ path: String) async
}

extension ActorMiddleware {
    /// Does nothing.
    public func started(_ path: String) async {}
    /// Does nothing.
    public func restarted(_ path: String, after error: any Error) async {}
    /// Does nothing.
    public func stopped(_ path: String) async {}
}

/// The middleware that follows, and then the actor. Call it like a function.
public struct MiddlewareChain {
    let envelope: Envelope
    let turn: Turn
    var index = 0

    /// Passes a message on, and returns the reply.
    public func callAsFunction(_ message: any Sendable) async throws -> any Sendable {
        let cell = self.turn.cell
        guard self.index < cell.middleware.count else {
            guard let actor = cell.instance?.current else { throw cell.stoppedError }
            return try await actor.receive(message, self.turn)
        }
        let envelope = Envelope(
            message: message, reply: self.envelope.reply, events: self.envelope.events, origin: self.envelope.origin)
        return try await cell.middleware[self.index].receive(
            envelope, at: cell.path, next: Self(envelope: envelope, turn: self.turn, index: self.index + 1))
    }
}

/// A chain must stay in its task, or the actor could be entered twice at once.
@available(*, unavailable) extension MiddlewareChain: Sendable {}
