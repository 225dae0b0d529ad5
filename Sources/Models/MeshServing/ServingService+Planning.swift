internal import MeshAPI
internal import MeshCapabilities
internal import MeshCore
internal import MeshMembership
internal import MeshPlacement
internal import Synchronization

extension ServingService {
    struct Rounds {
        var begun = 0
        var ended = 0
        var obstacles: [String: Obstacle] = [:]
    }

    private static let reportTimeout = Duration.seconds(2)

    var report: NodeReport {
        self.rollouts.learnCode(of: self.supervisor.replicas)
        let pinned = Set((self.ledger.current.pins ?? [:]).values.flatMap(\.checksums.values))
        return NodeReport(
            boot: self.host.boot, definitions: Self.digest(of: self.catalog.all),
            isDraining: self.mesh.isDraining || self.supervisor.isClosed, isPaused: self.mesh.isPaused ? true : nil,
            devices: self.host.gpus, demand: self.router.demand,
            replicas: Dictionary(uniqueKeysWithValues: self.supervisor.replicas.map { ($0.entry.id, $0.activity) }),
            cached: self.files.cachedChecksums(among: pinned))
    }

    func keepPlanning() async {
        var planner = Planner()
        while !Task.isCancelled {
            let version = self.planningDue.version
            self.rounds.withLock { $0.begun += 1 }
            var obstacles: [String: Obstacle] = [:]
            if self.isInUse, await self.plannerNode() == self.mesh.localNode {
                obstacles = (try? await self.plan(with: &planner)) ?? [:]
            } else {
                planner = Planner()
            }
            self.rounds.withLock { ($0.ended, $0.obstacles) = ($0.begun, obstacles) }
            self.roundEnded.fire()
            try? await self.planningDue.wait(after: version)
        }
    }

    func askPlanner() async -> [String: Obstacle] {
        guard let node = await self.plannerNode() else { return [:] }
        return await self.ask(.obstacles, of: node, timeout: Self.reportTimeout * 2) ?? [:]
    }

    func obstaclesOfNextRound() async -> [String: Obstacle] {
        let begun = self.rounds.withLock { $0.begun }
        self.planningDue.fire()
        while true {
            let version = self.roundEnded.version
            if let obstacles = self.rounds.withLock({ $0.ended > begun ? $0.obstacles : nil }) { return obstacles }
            guard (try? await self.roundEnded.wait(after: version)) != nil else { return [:] }
        }
    }

    /// Asks all alive members for their reports.
    func survey() async -> Survey {
        let members = await self.host.members()
        let sites = await withTaskGroup(of: Survey.Site.self) { group in
            for member in members {
                group.addTask {
                    let id = member.description.id
                    let boot = member.description.boot.epoch
                    var site = Survey.Site(
                        id: id.description, boot: boot, state: member.state, facts: MemberFacts(member))
                    if id == self.mesh.localNode { site.facts.roundTrip = .zero }
                    site.takesOnlyAskedWork = self.mesh.takesOnlyAskedWork(id)
                    if member.state == .alive {
                        site.report = await self.ask(.report, of: id, timeout: Self.reportTimeout)
                    }
                    site.boot = site.report?.boot ?? boot
                    return site
                }
            }
            return await group.reduce(into: []) { $0.append($1) }
        }
        var survey = Survey(
            now: wallClock(), sites: sites.sorted { ($0.facts.name, $0.id) < ($1.facts.name, $1.id) })
        for (key, demand) in sites.compactMap(\.report).flatMap(\.demand) {
            survey.demand[key, default: Demand()].add(demand)
        }
        for worker in self.catalog.all where worker.kind == .worker {
            guard let load = self.workerLoad.withLock({ $0 })?.read(worker.name) else { break }
            survey.demand[worker.key] = Demand(depth: load.depth, needsRegistration: !load.isKnown)
            survey.workerRuns[worker.key] = load.runs
        }
        return survey
    }

    private func plannerNode() async -> NodeID? {
        let alive = await self.host.members().filter { $0.state == .alive }.map(\.description.id)
        return alive.filter { !self.mesh.takesOnlyAskedWork($0) }.min()
    }

    private func plan(with planner: inout Planner) async throws -> [String: Obstacle] {
        // The ledger comes first, so that the free memory in the reports is at least as recent as its reservations.
        try await self.ledger.refresh()
        let ledger = self.ledger.current
        var survey = await self.survey()
        survey.openRuns = await self.rollouts.openRuns(for: ledger)
        let deployments = self.catalog.all
        // A node that is behind with definitions would stop the replicas of those that it lacks.
        let digest = Self.digest(of: deployments)
        let reports = survey.sites.compactMap(\.report)
        guard reports.count(where: { $0.definitions == digest }) * 2 > reports.count else { return [:] }
        let plan = planner.plan(deployments, ledger, survey)
        if !plan.changes.isEmpty {
            try await self.ledger.send(
                .plan(changes: plan.changes, version: ledger.version, planner: self.mesh.localNode.description))
        }
        return plan.obstacles
    }

    private func ask<Answer: Decodable>(_ question: Question, of node: NodeID, timeout: Duration) async -> Answer? {
        let answer = try? await self.mesh.request([question.rawValue], of: Self.serviceName, on: node, timeout: timeout)
        return answer.flatMap { try? JSON.decode(Answer.self, from: $0) }
    }

    private static func digest(of deployments: [Deployment]) -> UInt64 {
        sipHash24(deployments.map { "\($0.key) \($0.revision) " }.joined().utf8, key: (0, 0))
    }
}
