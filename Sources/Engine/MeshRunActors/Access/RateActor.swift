package import MeshAPI
package import MeshCore
package import MeshStore

/// One caller's allowance, by the generic cell rate algorithm.
package struct RateActor: CommandActor {
    package init() {}
    package enum Command: Codable, Sendable {
        /// With the limit. Answers how many milliseconds the caller must wait, or 0.
        case admit(Int)
        case expire
    }

    private static let minute = 60_000.0
    /// When the caller has its whole allowance again.
    private static let key = "restored"

    package func isRead(_ command: Command) -> Bool { false }

    /// Reads and deletes are counted too.
    package func demand(of command: Command) -> MessageDemand { .nothing }

    package func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        guard case .admit(let limit) = command else { return turn.removeState() }
        let now = Double(turn.now)
        let next = max(try turn.load(Self.key) ?? now, now) + Self.minute / Double(max(1, limit))
        // Rounding must not refuse the last request of a whole allowance.
        let wait = (next - now - Self.minute).rounded()
        if wait <= 0 {
            turn.store(next, as: Self.key)
            turn.setTimer("expire", after: 2 * UInt64(Self.minute), Command.expire)
        }
        turn.reply(max(0, wait))
    }
}
