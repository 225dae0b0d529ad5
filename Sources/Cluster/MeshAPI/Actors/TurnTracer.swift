public import MeshCore

/// Gives the turns of users' actors their spans.
public protocol TurnTracer: Sendable {
    /// The W3C context of a new turn, and the span of its caller. `trace` is the message's context, or empty.
    func beginTurn(of message: MessageID, continuing trace: String) -> (trace: String, parent: String?)
    /// Exports the turn's span, if its trace is sampled.
    func end(_ turn: EndedTurn)
}

/// A turn that its handler has run.
public struct EndedTurn: Sendable {
    /// Raw values are labels of metrics.
    public enum Outcome: String, Sendable, CaseIterable {
        case completed, refused, failed
    }

    public var path: ActorPath
    /// The name of the actor's definition.
    public var actor: String
    /// Empty if the message called none of the actor's methods.
    public var method: String
    public var message: MessageID
    /// What `beginTurn` has returned.
    public var trace: String
    public var parent: String?
    public var duration: Duration
    public var outcome: Outcome
    public var error: (code: String, message: String)?

    public init(
        path: ActorPath, actor: String, method: String, message: MessageID, trace: String, parent: String?,
        duration: Duration, outcome: Outcome, error: (code: String, message: String)?
    ) {
        self.path = path
        self.actor = actor
        self.method = method
        self.message = message
        self.trace = trace
        self.parent = parent
        self.duration = duration
        self.outcome = outcome
        self.error = error
    }
}
