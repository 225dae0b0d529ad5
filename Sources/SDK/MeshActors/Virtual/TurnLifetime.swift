internal import Logging
internal import Synchronization

/// Tells the copies of a turn's context whether the turn has ended. Only a copy can outlive it.
package final class TurnLifetime: Sendable {
    private let hasEnded = Atomic(false)

    package init() {}

    package func end() { self.hasEnded.store(true, ordering: .relaxed) }

    /// Throws if the turn has ended.
    package func check(at path: String) throws(ActorError) {
        guard self.hasEnded.load(ordering: .relaxed) else { return }
        throw ActorError(
            .stopped, path: path,
            "a task used the context of a turn that has ended, which has no effect; await the task in its turn")
    }

    /// Like `check`, for a change that cannot throw.
    package func logIfEnded(at path: String) {
        do { try self.check(at: path) } catch { Logger(label: "mesh.actors").error("\(error)") }
    }
}
