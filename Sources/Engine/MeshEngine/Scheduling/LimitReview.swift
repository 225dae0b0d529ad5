package import MeshAPI
internal import MeshJournal
internal import MeshPlacement
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import Synchronization

/// Moves runs to the limits that their agent has now.
///
/// The runs in progress on every member take their slots of a new `max_concurrency` first. Otherwise a waiting or a new
/// run could take a slot that is not free.
package struct LimitReview: Sendable {
    private enum Request: Codable {
        /// To the node that has stored the definitions of these agents.
        case applied(agents: [String])
        /// To every member, with the `Gate.signature` of each agent.
        case count(limits: [String: String])
    }

    private static let reviewsAtOnce = 16
    /// A member that takes longer counts its runs when it next looks for changes.
    private static let countWaitMax = Duration.seconds(3)
    private static let definitionPoll = Duration.milliseconds(10)

    let engine: Engine

    private var shared: Dispatcher.Shared { self.engine.dispatching }

    /// Returns when the runs in progress count against the limits in these definitions, which this node has just stored.
    package static func awaitCount(for keys: [String], in mesh: any MeshClient) async {
        let agents = keys.filter { $0 == AgentCatalog.key(of: ActorDefinition.name(inKey: $0)) }
            .map(ActorDefinition.name(inKey:))
        guard !agents.isEmpty else { return }
        _ = try? await mesh.request(
            JSON.encode(Request.applied(agents: agents)), of: Dispatcher.name, on: mesh.localNode,
            timeout: Self.countWaitMax)
    }

    func answer(_ request: [UInt8]) async {
        switch try? JSON.decode(Request.self, from: request) {
        case .applied(let agents): await self.countEverywhere(agents)
        case .count(let limits): await self.countHere(limits)
        case nil: break
        }
    }

    /// Reviews the runs of each agent whose limits have changed since the last call.
    func lookForChanges() {
        let (agents, reviewed, reviewing) = self.shared.state.withLock { state in
            state.reviewed = state.reviewed.filter { state.backlog.limits[$0.key] != nil }
            return (state.backlog.limits, state.reviewed, state.reviewing)
        }
        for (agent, counts) in agents.sorted(by: { $0.key < $1.key }) where !reviewing.contains(agent) {
            guard let gates = self.engine.limits(of: agent), case let current = Gate.signature(of: gates),
                reviewed[agent] != .some(current)
            else { continue }
            // A stored `RunWork` may not name its limits, so every run that waits at a gate is told.
            let hasChanged = reviewed[agent] != nil
            self.shared.state.withLock { $0.reviewed[agent] = .some(current) }
            guard hasChanged || counts.keys.contains(where: { $0 != current && $0 != RunWork.ownLimits }) else {
                continue
            }
            let stale = self.runs(of: agent) { $0.work.limits != current || hasChanged && $0.phase == .gated }
            guard !stale.isEmpty else { continue }
            self.shared.state.withLock { _ = $0.reviewing.insert(agent) }
            self.engine.tasks.spawn { await self.review(stale, of: agent) }
        }
    }

    /// Oldest first, and without those that keep their own limits.
    private func runs(of agent: String, where isChosen: (Backlog.Entry) -> Bool) -> [(run: String, hasBegun: Bool)] {
        let chosen = self.shared.state.withLock { state in
            state.backlog.entries.filter { $1.work.agent == agent && $1.work.limits != RunWork.ownLimits }
        }
        return chosen.filter { isChosen($1) }.sorted {
            ($0.value.work.created, $0.key) < ($1.value.work.created, $1.key)
        }
        .map { ($0.key, $0.value.work.hasBegun) }
    }

    private func review(_ runs: [(run: String, hasBegun: Bool)], of agent: String) async {
        var isDone = await self.tell(runs.filter(\.hasBegun).map(\.run))
        let waiting = runs.filter { !$0.hasBegun }.map(\.run)
        if !waiting.isEmpty { await self.countEverywhere([agent]) }
        if await !self.tell(waiting) { isDone = false }
        self.shared.state.withLock { state in
            state.reviewing.remove(agent)
            if !isDone { state.reviewed[agent] = nil }
        }
    }

    private func countEverywhere(_ agents: [String]) async {
        var limits: [String: String] = [:]
        for agent in agents {
            guard let gates = self.engine.limits(of: agent), gates.contains(where: { $0.rate == nil }) else { continue }
            limits[agent] = Gate.signature(of: gates)
        }
        guard !limits.isEmpty else { return }
        let mesh = self.engine.mesh
        let request = JSON.encode(Request.count(limits: limits))
        await withDiscardingTaskGroup { group in
            for member in mesh.members {
                group.addTask {
                    _ = try? await mesh.request(request, of: Dispatcher.name, on: member, timeout: Self.countWaitMax)
                }
            }
        }
    }

    private func countHere(_ limits: [String: String]) async {
        let deadline = ContinuousClock.now + Self.countWaitMax
        for (agent, signature) in limits.sorted(by: { $0.key < $1.key }) {
            // The definition may still be on its way to this node.
            while self.engine.limits(of: agent).flatMap(Gate.signature) != signature {
                guard .now < deadline, (try? await Task.sleep(for: Self.definitionPoll)) != nil else { return }
            }
            _ = await self.tell(self.runs(of: agent) { $0.work.hasBegun && $0.work.limits != signature }.map(\.run))
        }
    }

    /// Whether every run has answered.
    private func tell(_ runs: [String]) async -> Bool {
        let done: Void? = try? await forEach(runs, atOnce: Self.reviewsAtOnce) { run in
            _ = try await self.engine.actors.call(SystemPath.run(run), RunActor.Command.reviewLimits, as: Ignored.self)
        } then: { _ in
        }
        return done != nil
    }
}
