internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshPlacement
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// Deletes the sessions that have outlasted their retention, in the partitions that this node leads.
///
/// It reads the list of sessions and sets no timers, so a changed retention also applies to the sessions that exist.
package struct SessionSweeper: Sendable {
    private typealias Due = (path: ActorPath, milliseconds: UInt64)

    private static let periods = Duration.seconds(1)...Duration.seconds(600)
    /// The least pause after a sweep, for each session that it has read and kept. The sweep's duration is no measure
    /// of its work, since it mostly waits on a busy node.
    private static let pausePerSession = Duration.microseconds(100)
    private static let partitionsAtOnce = 8
    private static let deletionsAtOnce = 8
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
        var keptCount = 0
        while (try? await SharedTimer.sleep(atMost: Self.periods.lowerBound)) != nil {
            self.readDefinitions()
            guard self.engine.mesh.knowsMesh, !self.engine.mesh.isPaused, MeshTime.deletionHold == 0,
                let shortest = ([self.engine.settings.sessionRetention].compactMap(\.self) + self.retentions.values)
                    .min(),
                case let pause = max(shortest / Self.sweepsPerRetention, Self.pausePerSession * keptCount),
                .now - lastEnd >= min(pause, Self.periods.upperBound)
            else { continue }
            keptCount = 0
            try? await forEach(Array(self.engine.mesh.leaderships.keys), atOnce: Self.partitionsAtOnce) { [self] in
                try? await self.sweep($0, olderThan: shortest)
            } then: {
                keptCount += $0 ?? 0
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

    /// Returns how many sessions it has read and kept.
    private func sweep(_ partition: Partition, olderThan age: Duration) async throws -> Int {
        let now = wallClock()
        var due: [Due] = []
        var count = 0
        try await SessionIndex.forEach(
            usedUntil: now - min(now, age.wholeMilliseconds), in: partition, of: self.engine.mesh
        ) { entry, used in
            count += 1
            guard entry.open == 0, let kept = self.retentions[entry.agent] ?? self.engine.settings.sessionRetention,
                used + kept.wholeMilliseconds <= now,
                let path = try? SessionPath.path(ofSession: entry.session, agent: entry.agent, owner: entry.owner)
            else { return }
            due.append((path, kept.wholeMilliseconds))
        }
        try await self.delete(due)
        return count - due.count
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
