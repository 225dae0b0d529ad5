/// How a parent treats a child whose `receive` has thrown.
public struct Supervision: Sendable {
    /// What happens to the failed child.
    public enum Directive: Sendable {
        /// The instance keeps its state and takes the next message.
        case resume
        /// A new instance replaces the old one. The mailbox and all references stay valid; its children stop.
        case restart
        /// The child stops.
        case stop
        /// The child stops, and the parent fails with the same error.
        case escalate
    }

    let includesSiblings: Bool
    let maxRestarts: Int
    let window: Duration
    let decide: @Sendable (any Error) -> Directive

    /// Applies the directive to the failed child. It stops if it needs more than `maxRestarts` within `window`.
    public static func oneForOne(
        maxRestarts: Int = 3, within window: Duration = .seconds(60),
        decide: @escaping @Sendable (any Error) -> Directive = { _ in .restart }
    ) -> Self {
        Self(includesSiblings: false, maxRestarts: maxRestarts, window: window, decide: decide)
    }

    /// Restarts or stops all children when one fails. They share one budget of `maxRestarts` within `window`.
    public static func allForOne(
        maxRestarts: Int = 3, within window: Duration = .seconds(60),
        decide: @escaping @Sendable (any Error) -> Directive = { _ in .restart }
    ) -> Self {
        Self(includesSiblings: true, maxRestarts: maxRestarts, window: window, decide: decide)
    }

    /// Adds a restart to `history`, and returns whether the budget allows it.
    func allowsRestart(history: inout [ContinuousClock.Instant]) -> Bool {
        let now = ContinuousClock.now
        history.removeAll { now - $0 > self.window }
        history.append(now)
        return history.count <= self.maxRestarts
    }
}
