internal import MeshAPI
internal import MeshCore
internal import MeshRuns
internal import MeshStore

/// Counts the requests of callers with a limit for the whole mesh.
package struct MeshRates: Sendable {
    private let actors: ActorClient

    /// A request does not wait long for a mesh without a quorum.
    package init(_ namespaces: Namespaces) { self.actors = ActorClient(mesh: namespaces.mesh, timeout: .zero) }

    /// Zero if the request is admitted, and nil if the count cannot be reached.
    package func wait(for owner: String, perMinute limit: Int) async -> Duration? {
        let reply = try? await self.actors.call(
            SystemPath.rate(digest(owner)), RateActor.Command.admit(limit), as: Double.self)
        return reply.map { .milliseconds($0.answer) }
    }
}

/// One caller's allowance, by the generic cell rate algorithm.
struct RateActor: CommandActor {
    enum Command: Codable, Sendable {
        /// With the limit. Answers how many milliseconds the caller must wait, or 0.
        case admit(Int)
        case expire
    }

    private static let minute = 60_000.0
    /// When the caller has its whole allowance again.
    private static let key = "restored"

    func isRead(_ command: Command) -> Bool { false }

    /// Reads and deletes are counted too.
    func demand(of command: Command) -> MessageDemand { .nothing }

    func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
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
