internal import MeshAPI
internal import MeshCore
internal import MeshRuns
internal import MeshStore

/// Deletes the sessions that have outlasted their retention, in the partitions that this node leads.
///
/// It reads the list of sessions and sets no timers, so a changed retention also applies to the sessions that exist.
package struct SessionSweeper {
    private typealias Due = (path: ActorPath, milliseconds: UInt64)

    private static let periods = Duration.seconds(1)...Duration.seconds(600)
    /// A sweep is followed by a pause of at least so many times as long as it has read. Its deletions do not count, since
    /// a longer pause would only leave more of them to the next sweep.
    private static let pauseFactor = 4
    private static let deletionsAtOnce = 16
    /// How many sweeps take place within the shortest retention.
    private static let sweepsPerRetention = 10

    private let engine: Engine
    /// The retentions of the agents that have their own, as of this generation of the definitions.
    private var retentions: [String: Duration] = [:]
    private var generation: UInt64?

    package init(_ engine: Engine) { self.engine = engine }

    /// Until the task is cancelled.
    package mutating func run() async {
        var lastEnd = ContinuousClock.now
        var lastLength = Duration.zero
        while (try? await Task.sleep(for: Self.periods.lowerBound)) != nil {
            self.readDefinitions()
            guard self.engine.mesh.supports(.sessionExpiry), !self.engine.mesh.isPaused,
                let shortest = ([self.engine.settings.sessionRetention].compactMap(\.self) + self.retentions.values)
                    .min(),
                case let pause = max(shortest / Self.sweepsPerRetention, lastLength * Self.pauseFactor),
                .now - lastEnd >= min(pause, Self.periods.upperBound)
            else { continue }
            lastLength = .zero
            for partition in self.engine.mesh.leaderships.keys {
                let began = ContinuousClock.now
                let due = try? await self.dueSessions(in: partition, olderThan: shortest)
                lastLength += .now - began
                try? await self.delete(due ?? [])
            }
            lastEnd = .now
        }
    }

    private mutating func readDefinitions() {
        let table = self.engine.mesh.allDefinitions
        guard exchange(&self.generation, with: table.generation) != table.generation else { return }
        self.retentions = [:]
        for entry in table.entries where entry.name.hasPrefix(AgentCatalog.key(of: "")) {
            guard entry.definition?.namesRetention == true else { continue }
            let name = ActorDefinition.name(inKey: entry.name)
            self.retentions[name] = self.engine.agent(name).map(\.retention.sessions) ?? Retention.forever
        }
    }

    private func dueSessions(in partition: Partition, olderThan age: Duration) async throws -> [Due] {
        let now = wallClock()
        var due: [Due] = []
        try await SessionIndex.forEach(
            usedUntil: now - min(now, age.wholeMilliseconds), in: partition, of: self.engine.mesh
        ) { entry, used in
            guard entry.open == 0, let kept = self.retentions[entry.agent] ?? self.engine.settings.sessionRetention,
                used + kept.wholeMilliseconds <= now,
                let path = try? AgentService.path(ofSession: entry.session, agent: entry.agent, owner: entry.owner)
            else { return }
            due.append((path, kept.wholeMilliseconds))
        }
        return due
    }

    private func delete(_ due: [Due]) async throws {
        let actors = self.engine.actors
        try await forEach(due, atOnce: Self.deletionsAtOnce) { path, milliseconds in
            _ = try await actors.call(
                path, GateActor.Command.expireIfIdle(milliseconds: milliseconds), as: Ignored.self)
        } then: { _ in
        }
    }
}
