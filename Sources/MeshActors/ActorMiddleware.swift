/// Code that runs around each message of an actor. The first middleware in a list is the outermost.
public protocol ActorMiddleware: Sendable {
    /// Returns the reply, usually that of `next(envelope.message)`.
    ///
    /// It may pass another message, return another reply, or not call `next`. A value of another type than the actor's
    /// gives ``ActorError/Code/wrongType``.
    func receive(
        _ envelope: Envelope, at path: String, next: (any Sendable) async throws -> any Sendable
    ) async throws -> any Sendable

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
