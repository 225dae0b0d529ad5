import MeshAPI
import MeshCore
import MeshMembership
import Testing

@testable import MeshServing

@Suite struct PlannerSimulationTests {
    @Test("no card is overbooked, and every model that fits is served", arguments: 0..<24 as Range<UInt64>)
    func servesEveryModelThatFits(seed: UInt64) throws {
        var simulation = try PlannerSimulation(seed: seed)
        for _ in 0..<200 {
            try simulation.disturb()
            try simulation.step()
        }
        try simulation.serveAll(keepingBusy: seed % 2 == 0)
    }
}

/// The real planner, ledger and supervisors, with engines that download, load and stop in virtual time.
private struct PlannerSimulation {
    private struct Model {
        var name: String
        /// What its engine needs at least, in GiB.
        var size: Int
        var isEstimated: Bool
        var minimum: Int
        /// The seconds that a node takes to download it.
        var download: UInt64
        var revision = 0

        var key: String { "model/" + self.name }
    }

    private static let stepLength: UInt64 = 2_000
    private static let sizes = ["A": 24, "B": 24, "C": 12]

    private var random: RandomSource
    private var mesh = TestMesh()
    private var models: [Model] = []
    private var supervisors: [Supervisor] = []
    /// When each download ends, by node, key and revision.
    private var downloads: [String: UInt64] = [:]

    init(seed: UInt64) throws {
        self.random = RandomSource(seed: seed)
        // Two machines have two nodes each. The nodes of the second number its cards differently.
        self.mesh.add("n0", cards: ["A": 24])
        self.mesh.add("n1", cards: ["A": 24])
        self.mesh.add("n2", cards: ["B": 24, "C": 12])
        self.mesh.add("n3", cards: ["C": 12, "B": 24])
        self.supervisors = self.mesh.survey.sites.map { Supervisor(node: $0.id, boot: 1) }
        for number in 0..<7 {
            // The first model is never evicted, and the last fits nowhere.
            let size = number == 0 ? 4 : number == 6 ? 30 : self.number(in: 5...22)
            let isEstimated = self.number(in: 0...1) == 0
            let download = UInt64(self.number(in: 0...3) * 40)
            self.models.append(
                Model(
                    name: "m\(number)", size: size, isEstimated: isEstimated, minimum: number == 0 ? 1 : 0,
                    download: download))
        }
        try self.define()
    }

    mutating func disturb() throws {
        let node = self.number(in: 0...3)
        let index = self.number(in: 0...self.models.count - 1)
        switch self.number(in: 0...99) {
        case 0..<25:
            let depth = self.number(in: 0...2) * 8
            self.mesh.demand(self.models[index].key, depth)
        case 25..<27: self.mesh.survey.sites[node].state = .dead
        // A node that was taken for dead comes back with its engines, and a restarted one without them.
        case 27..<33: self.mesh.survey.sites[node].state = .alive
        case 33..<35: self.restart(node)
        case 35..<38: self.supervisors[node].replicas.last?.phase = .ended(failure: "crashed")
        case 38..<40: self.mesh.planner = Planner()
        case 40..<42:
            self.models[index].revision += 1
            try self.define()
        default: break
        }
    }

    /// Without further faults, each model must be served, or refused for good if it fits no card.
    mutating func serveAll(keepingBusy: Bool) throws {
        for node in self.supervisors.indices { self.mesh.survey.sites[node].state = .alive }
        var waiting = self.models
        for model in waiting { self.mesh.demand(model.key, 1) }
        for _ in 0..<600 where !waiting.isEmpty {
            try self.step()
            let answered = waiting.filter(self.isAnswered).map(\.key)
            for key in answered where !keepingBusy { self.mesh.demand(key, 0) }
            waiting.removeAll { answered.contains($0.key) }
        }
        #expect(waiting.map(\.name) == [], "not served: \(self.mesh.summary)")
    }

    mutating func step() throws {
        let before = self.mesh.ledger
        self.mesh.survey.now += Self.stepLength
        self.mesh.plan()
        try self.check(since: before)
        for (site, supervisor) in zip(self.mesh.survey.sites, self.supervisors) where site.state == .alive {
            let deployments = self.mesh.deployments
            let reports = supervisor.reconcile(self.mesh.ledger) { key in deployments.first { $0.key == key } }.reports
            for report in reports { self.mesh.apply(report) }
            for replica in supervisor.replicas where !replica.hasEnded && self.number(in: 0...3) > 0 {
                self.advance(replica)
            }
        }
    }

    // MARK: Engines

    private mutating func advance(_ replica: LocalReplica) {
        guard replica.stopBy == nil else {
            replica.phase = .ended(failure: nil)
            return
        }
        guard let model = self.models.first(where: { $0.key == replica.entry.key }) else { return }
        let file = Self.file(of: replica.entry)
        self.downloads[file] = self.downloads[file] ?? self.mesh.survey.now + model.download * 1_000
        guard self.hasFile(replica.entry) else { return }
        let extra = model.isEstimated ? 4 : 0
        replica.request(GPUNeed(least: model.size * gib, wanted: (model.size + extra) * gib))
        if !replica.entry.isUnassigned { replica.phase = .ready(port: 1) }
    }

    private static func file(of replica: Ledger.Replica) -> String {
        "\(replica.node) \(replica.key) \(replica.revision)"
    }

    private func hasFile(_ replica: Ledger.Replica) -> Bool {
        self.downloads[Self.file(of: replica)].map { $0 <= self.mesh.survey.now } ?? false
    }

    private mutating func restart(_ node: Int) {
        self.mesh.survey.sites[node].boot += 1
        self.mesh.survey.sites[node].state = .alive
        self.supervisors[node] = Supervisor(node: "n\(node)", boot: self.mesh.survey.sites[node].boot)
    }

    private mutating func define() throws {
        self.mesh.deployments = try self.models.map { each in
            var deployment = try model(
                each.name,
                "gpu: {memory: \(each.size)GiB}, env: {REVISION: r\(each.revision)}, "
                    + "replicas: {min: \(each.minimum), max: 2, cooldown: 60s}")
            if each.isEstimated { deployment.gpu = Deployment.GPURequest(bytes: 0, isEstimated: true) }
            return deployment
        }
    }

    private mutating func number(in range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &self.random) }

    // MARK: Checks

    private func isAnswered(_ model: Model) -> Bool {
        let replicas = self.mesh.ledger.replicas(of: model.key)
        guard model.size > 24 else { return replicas.contains { $0.isReady && $0.bytes >= model.size * gib } }
        return replicas.isEmpty && self.mesh.obstacles[model.key]?.isLasting == true
    }

    /// Found through the survey, so that the check does not rely on the UUIDs in the ledger.
    private func card(of replica: Ledger.Replica) -> String? {
        self.mesh.survey.site(replica.node)?.devices.first { replica.devices.contains($0.name) }?.uuid
    }

    private func check(since before: Ledger) throws {
        let replicas = self.mesh.ledger.replicas
        for replica in replicas {
            let earlier = before.replicas.first { $0.id == replica.id }
            if let card = self.card(of: replica), earlier?.bytes != replica.bytes {
                let sharing = replicas.filter { self.card(of: $0) == card }
                try #require(sharing.bytes <= Self.sizes[card, default: 0] * gib, "overbooked: \(self.mesh.summary)")
                try #require(self.hasFile(replica), "a download holds a GPU: \(self.mesh.summary)")
            }
            if replica.isStopping, earlier?.isReady == true, let key = Self.successor(of: replica) {
                let canStart = replicas.contains { $0.key == key && $0.isStarting && self.hasFile($0) }
                try #require(canStart, "evicted for a download: \(self.mesh.summary)")
            }
        }
    }

    /// The key of the deployment for which a replica was evicted.
    private static func successor(of replica: Ledger.Replica) -> String? {
        if replica.reason.hasSuffix("needs its memory") { return replica.key }
        return replica.reason.hasPrefix("it makes room")
            ? replica.reason.split(separator: " ").last.map(String.init) : nil
    }
}
