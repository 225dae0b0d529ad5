public import MeshCore

/// A call or a send whose answer goes to a callback, so that it needs no task while it waits.
public struct Submission: Sendable {
    public enum Result: Sendable {
        /// The reply to a call. For a send, the body is empty.
        case succeeded(MessageReply)
        /// Anything else. The function finishes the request, and returns or throws as `call` and `send` do.
        case unfinished(@Sendable () async throws -> MessageReply)
    }

    public var message: OutgoingMessage
    public var isCall: Bool
    /// It is called once, unless the submission is abandoned. Its thread may hold locks, so it must not call the mesh.
    public var done: @Sendable (Result) -> Void

    public init(_ message: OutgoingMessage, isCall: Bool, done: @escaping @Sendable (Result) -> Void) {
        self.message = message
        self.isCall = isCall
        self.done = done
    }

    public func fail(_ error: any Error) { self.done(.unfinished { throw error }) }
}

/// Takes the messages of a client's connection in batches.
public protocol MessageIntake: Sendable {
    /// Returns one number for each submission, with which it can be abandoned, or nil for one that has ended.
    func submit(_ submissions: [Submission]) -> [UInt64?]
    /// Nobody waits for the answer any more.
    func abandon(_ number: UInt64, to path: ActorPath)
}
