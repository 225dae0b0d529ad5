/// Decides which replicas start and stop. It remembers only recent load, so a new planner merely restarts cool-downs.
struct Planner: Sendable {
    struct Plan: Sendable {
        var changes: [Ledger.Change] = []
        /// Why deployments get fewer replicas than they want, by key.
        var obstacles: [String: Obstacle] = [:]
    }

    private struct History {
        /// Element `n` is the last time at which more than `n` replicas were needed.
        var neededAt: [UInt64]
        /// Since when it has lacked its first replica, or its minimum.
        var starvingSince: UInt64?
    }

    /// A member that this node does not know may be one that it has not met yet.
    private static let unknownNodeGrace: UInt64 = 30_000

    private var histories: [String: History] = [:]
    private var unknownSince: [String: UInt64] = [:]

    mutating func plan(_ deployments: [Deployment], _ ledger: Ledger, _ survey: Survey) -> Plan {
        var round = Round(ledger: ledger, survey: survey)
        self.releaseLost(in: &round)
        round.identifyCards()
        let keys = Set(deployments.map(\.key))
        for replica in round.ledger.replicas where !keys.contains(replica.key) {
            round.stop(replica, "its definition was deleted")
        }
        for key in ledger.remembered.subtracting(keys).sorted() {
            round.apply(.forget(key: key))
        }
        for deployment in deployments where ledger.pin(of: deployment) == nil {
            round.apply(.unpin(key: deployment.key))
        }
        self.histories = self.histories.filter { keys.contains($0.key) }
        for deployment in deployments { round.goals[deployment.key] = self.goal(of: deployment, in: round) }

        // The longest wait comes first, so an evicted deployment cannot take back the room that was made for another.
        let order = round.goals.values.sorted {
            ($0.starvingSince ?? .max, $0.deployment.key) < ($1.starvingSince ?? .max, $1.deployment.key)
        }
        for goal in order { round.rememberEarlier(of: goal.deployment) }
        for goal in order { round.shrink(goal) }
        for goal in order {
            round.assign(goal.deployment.key)
            round.grow(goal.deployment.key)
        }
        round.restartEarlier()
        round.releaseKept()
        for key in round.evicted { self.histories[key]?.neededAt = round.live(key).map { _ in survey.now } }
        return round.plan
    }

    private mutating func releaseLost(in round: inout Round) {
        let now = round.survey.now
        var unknown: [String: UInt64] = [:]
        for replica in round.ledger.replicas {
            if let site = round.survey.site(replica.node) {
                guard site.boot > replica.boot || (site.isGone && site.boot == replica.boot) else { continue }
            } else {
                let since = self.unknownSince[replica.node] ?? now
                unknown[replica.node] = since
                guard now >= since + Self.unknownNodeGrace else { continue }
            }
            round.apply(.release(id: replica.id, failure: nil))
        }
        self.unknownSince = unknown
    }

    private mutating func goal(of deployment: Deployment, in round: Round) -> Round.Goal {
        let key = deployment.key
        let scaling = deployment.scaling
        let now = round.survey.now
        let demand = round.survey.demand[key] ?? Demand()
        let live = round.live(key).count
        let mustRegister =
            deployment.kind == .worker && (demand.needsRegistration || round.ledger.started[key] != deployment.revision)
        let byLoad = (demand.depth + scaling.targetDepth - 1) / scaling.targetDepth
        let needed = min(max(byLoad, scaling.min, mustRegister ? 1 : 0), scaling.max)

        var history = self.histories[key] ?? History(neededAt: Array(repeating: now, count: live))
        history.neededAt = Array(repeating: now, count: needed) + history.neededAt.prefix(scaling.max).dropFirst(needed)
        // A short request may begin and end between two surveys.
        if let idleFor = demand.idleFor, let first = history.neededAt.first {
            history.neededAt[0] = max(first, now - min(idleFor, now))
        }
        history.neededAt.removeAll { now >= $0 + scaling.cooldown.milliseconds }
        let assigned = round.assigned(key).count
        history.starvingSince = assigned < max(scaling.min, min(needed, 1)) ? history.starvingSince ?? now : nil
        self.histories[key] = history
        return Round.Goal(
            deployment: deployment, needed: needed, wanted: history.neededAt.count,
            lastNeeded: history.neededAt.first ?? 0, starvingSince: history.starvingSince)
    }
}

/// Why a replica cannot be placed.
struct Obstacle: Codable, Hashable, Sendable {
    var revision: String
    var reason: String
    /// Callers should not wait for a replica.
    var isLasting: Bool
}
