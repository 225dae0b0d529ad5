/// A failure of the actor system. An error that an actor throws reaches its caller unchanged instead.
public struct ActorError: Error, CustomStringConvertible {
    /// The kinds of failure.
    public enum Code: String, Sendable {
        /// The actor or its system has stopped, or the turn has ended.
        case stopped
        /// The mailbox has no room.
        case mailboxFull = "mailbox_full"
        /// The deadline has passed. The actor may still handle the message.
        case timeout
        /// The actor waits for the caller, so it could never answer.
        case deadlock
        /// The name or path is in use.
        case duplicateName = "duplicate_name"
        /// A name, key, path pattern or duration is not valid.
        case invalidArgument = "invalid_argument"
        /// No actor has this path.
        case notFound = "not_found"
        /// An actor, a message or a reply has another type than expected.
        case wrongType = "wrong_type"
        /// The actor's `started` hook threw ``ActorError/cause``.
        case startFailed = "start_failed"
    }

    /// The kind of failure.
    public let code: Code
    /// The path of the actor.
    public let path: String
    /// What happened, for people.
    public let message: String
    /// The error that led to this one.
    public let cause: (any Error)?

    /// Creates an error.
    public init(_ code: Code, path: String, _ message: String, cause: (any Error)? = nil) {
        self.code = code
        self.path = path
        self.message = message
        self.cause = cause
    }

    /// The path, the message and the cause.
    public var description: String { "\(self.path): \(self.message)" + (self.cause.map { ": \($0)" } ?? "") }
}

/// Restores the type of a value that has passed through middleware or an interpreter.
@inlinable func cast<Value>(_ value: any Sendable, to _: Value.Type = Value.self, at path: @autoclosure () -> String)
    throws(ActorError) -> Value
{
    // The usual case needs no optional, whose metadata is slow to find in generic code.
    if type(of: value) == Value.self { return value as! Value }
    guard let value = value as? Value else {
        throw ActorError(.wrongType, path: path(), "expected \(Value.self), but got \(type(of: value))")
    }
    return value
}
