/// The state and the code of an actor that lives in this process.
///
/// An actor handles one message at a time, to the end. Unlike a Swift `actor`, it takes no other message while it is
/// suspended, so its state cannot change across an `await`.
///
/// ```swift
/// struct Counter: ActorBehavior {
///     var count = 0
///
///     mutating func receive(_ amount: Int, context: Context) -> Int {
///         self.count += amount
///         return self.count
///     }
/// }
/// ```
public protocol ActorBehavior: SendableMetatype {
    /// What the actor receives.
    associatedtype Message: Sendable
    /// What ``ActorRef/ask(_:timeout:)`` returns.
    associatedtype Reply: Sendable
    /// What the actor emits to ``ActorRef/askStream(_:timeout:)`` before it replies.
    associatedtype Event: Sendable = Never
    /// The context of this type of actor.
    typealias Context = ActorContext<Self>

    /// Handles one message. An error goes to the caller first, and then to the supervisor. The message is not retried.
    mutating func receive(_ message: Message, context: ActorContext<Self>) async throws -> Reply

    /// Runs before the first message of each instance. If it throws, the actor stops.
    mutating func started(context: ActorContext<Self>) async throws

    /// Runs when an instance ends, by a stop or a restart, after its children have stopped.
    mutating func stopped(context: ActorContext<Self>) async

    /// Runs on the new instance after a restart, before ``started(context:)``. If it throws, the actor stops.
    mutating func restarted(after error: any Error, context: ActorContext<Self>) async throws

    /// How this actor treats failures of its children. It is read once for each instance.
    var supervision: Supervision { get }

    /// When the actor stops by itself. It is read once for each instance.
    var stopPolicy: StopPolicy<Message> { get }
}

extension ActorBehavior {
    /// Does nothing.
    public mutating func started(context: ActorContext<Self>) async throws {}
    /// Does nothing.
    public mutating func stopped(context: ActorContext<Self>) async {}
    /// Does nothing.
    public mutating func restarted(after error: any Error, context: ActorContext<Self>) async throws {}
    /// Restarts a failed child, at most three times in a minute.
    public var supervision: Supervision { .oneForOne() }
    /// The actor runs until it is stopped.
    public var stopPolicy: StopPolicy<Message> { .never }
}

/// When an actor stops by itself. Only a message that was handled without an error stops it.
public enum StopPolicy<Message: Sendable>: Sendable {
    /// The actor runs until it is stopped.
    case never
    /// The actor stops after one message.
    case oneTime
    /// The actor stops after a message for which the closure returns true.
    case afterMessage(where: @Sendable (Message) -> Bool)
    /// The actor stops when it has had nothing to do for this long.
    case afterIdle(Duration)

    @inlinable var idleTimeout: Duration? {
        if case .afterIdle(let timeout) = self { timeout } else { nil }
    }

    @inlinable var isLast: (@Sendable (Message) -> Bool)? {
        switch self {
        case .never, .afterIdle: return nil
        case .oneTime: return { _ in true }
        case .afterMessage(let isLast): return isLast
        }
    }
}

extension StopPolicy where Message: Equatable {
    /// The actor stops after a message that equals `last`.
    public static func after(_ last: Message) -> Self { .afterMessage { $0 == last } }
}
