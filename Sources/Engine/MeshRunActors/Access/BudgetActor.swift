package import MeshCore
package import MeshStore

/// One account's count. Both commands answer today's total.
package struct BudgetActor: CommandActor {
    package init() {}
    package enum Command: Codable, Sendable {
        case read
        /// A repeat with the same id counts once.
        case charge(tokens: Int, id: String)
        case expire
    }

    /// A stored format, like `JournalEntry`.
    private struct Count: Codable {
        /// Since 1970.
        var day: UInt64
        var tokens = 0
        var recent: [String] = []

        private enum CodingKeys: String, CodingKey { case day, tokens, recent }
    }

    package static let day: UInt64 = 86_400_000
    private static let key = "count"
    private static let recentMax = 128

    package func isRead(_ command: Command) -> Bool { if case .read = command { true } else { false } }

    package func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        let today = turn.now / Self.day
        let stored = try turn.load(Self.key, as: Count.self).flatMap { $0.day >= today ? $0 : nil }
        var count = stored ?? Count(day: today)
        switch command {
        case .charge(let tokens, let id) where !count.recent.contains(id):
            // The counts come from model servers and workers.
            count.tokens += min(max(0, tokens), Int.max - count.tokens)
            count.recent = (count.recent + [id]).suffix(Self.recentMax)
            turn.store(count, as: Self.key)
            if stored == nil { turn.setTimer("expire", after: 2 * Self.day, Command.expire) }
        case .expire where stored == nil: turn.removeState()
        default: break
        }
        turn.reply(count.tokens)
    }
}
