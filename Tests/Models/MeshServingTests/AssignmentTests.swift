import MeshAPI
import MeshCore
import MeshMembership
import Testing

@testable import MeshServing

/// Placement on GPUs: one account for each card, and devices only for replicas that have their files.
@Suite struct AssignmentTests {
    private var mesh = TestMesh()

    @Test mutating func twoNodesOfAMachineShareOneAccount() throws {
        self.mesh.add("n1", cards: ["A": 24])
        self.mesh.add("n2", cards: ["A": 24])
        self.mesh.deployments = try ["a", "b"].map { try model($0, "gpu: {memory: 16GiB}") }
        self.mesh.settle()
        #expect(self.mesh.summary == ["a@n1:gpu.0 ready"])
        let obstacle = try #require(self.mesh.obstacles["model/b"])
        #expect(obstacle.isLasting && obstacle.reason.contains("by model/a on another node of that machine"))
    }

    @Test func aReservationIsRaisedOnlyAsFarAsTheCardHasRoom() {
        var ledger = Ledger()
        for _ in 0..<2 {
            let replica = Ledger.Replica(key: "k", revision: "", node: "n", boot: 1, devices: ["gpu.0"], bytes: 8)
            ledger.apply(.reserve(replica: replica, capacities: [24]), at: 0)
        }
        let cards = [Card(name: "gpu.0", uuid: nil, nodeLimit: 24, limit: 24)]
        for (id, bytes) in [(1, 4), (1, 20), (2, 9)] { ledger.apply(.raise(id: id, cards: cards, bytes: bytes), at: 0) }
        #expect(ledger.replicas.map(\.bytes) == [16, 8])
    }

    @Test func declaredLimitsSplitACardBetweenNodes() {
        var ledger = Ledger()
        func assign(on node: String) -> Bool {
            let replica = Ledger.Replica(key: "k", revision: "", node: node, boot: 1, awaitsDevices: true)
            ledger.apply(.reserve(replica: replica, capacities: []), at: 0)
            let card = Card(name: "gpu.0", uuid: "A", nodeLimit: 12, limit: 24)
            return ledger.apply(.assign(id: ledger.version, cards: [card], bytes: 10), at: 0)
        }
        let results = ["n1", "n1", "n2", "n3"].map { assign(on: $0) }
        #expect(results == [true, false, true, false])
    }

    @Test mutating func aDrainedNodeHandsItsCardToItsNeighbor() throws {
        self.mesh.add("n1", cards: ["A": 24])
        self.mesh.add("n2", cards: ["A": 24])
        self.mesh.deployments = [try model("a", "gpu: {memory: 16GiB}")]
        self.mesh.settle()
        self.mesh.survey.sites[0].report?.isDraining = true
        self.mesh.settle()
        #expect(self.mesh.summary == ["a@n2:gpu.0 ready"])
    }

    @Test mutating func aDownloadEvictsNothing() throws {
        self.mesh.add("n1", cards: ["A": 24])
        self.mesh.deployments = try ["a", "b"].map { try model($0, "gpu: {memory: 16GiB}, replicas: {min: 0}") }
        self.mesh.demand("model/a", 1)
        self.mesh.settle()
        self.mesh.demand("model/a", 0)
        self.mesh.demand("model/b", 1)
        for _ in 0..<3 { self.mesh.plan(after: 60) }
        #expect(self.mesh.summary == ["a@n1:gpu.0 ready", "b@n1 starting"])
        self.mesh.fetch()
        self.mesh.plan()
        #expect(self.mesh.summary == ["a@n1:gpu.0 stopping", "b@n1 starting"])
        self.mesh.settle()
        #expect(self.mesh.summary == ["b@n1:gpu.0 ready"])
    }

    @Test mutating func anOldRevisionServesUntilTheNewOneHasItsFiles() throws {
        self.mesh.add("n1", cards: ["A": 24])
        self.mesh.deployments = [try model("a", "gpu: {memory: 16GiB}")]
        self.mesh.settle()
        self.mesh.deployments = [try model("a", "gpu: {memory: 16GiB}, env: {NEW: yes}")]
        for _ in 0..<3 { self.mesh.plan(after: 60) }
        #expect(self.mesh.summary == ["a@n1:gpu.0 ready", "a@n1 starting"])
        // The free 8 GiB would do, but only for a short context.
        self.mesh.settle(need: GPUNeed(least: 6 * gib, wanted: 16 * gib))
        #expect(self.mesh.ledger.replicas.map(\.revision) == [self.mesh.deployments[0].revision])
        #expect(self.mesh.ledger.replicas.map(\.bytes) == [16 * gib])
    }

    @Test mutating func onlyTheLeastMemoryIsWorthAnEviction() throws {
        self.mesh.add("n1", cards: ["A": 24])
        self.mesh.deployments = try ["a", "b"].map { try model($0, "gpu: {memory: 6GiB}, replicas: {min: 0}") }
        for key in ["model/a", "model/b"] {
            self.mesh.demand(key, 1)
            self.mesh.settle(need: GPUNeed(least: 6 * gib, wanted: 16 * gib))
            self.mesh.demand(key, 0)
            self.mesh.plan(after: 60)
        }
        #expect(self.mesh.ledger.replicas.map(\.bytes) == [16 * gib, 6 * gib])
    }

    @Test mutating func withAutoTheUsualContextIsWorthAnEviction() throws {
        self.mesh.add("n1", cards: ["A": 24])
        self.mesh.deployments = try ["a", "b"].map { try model($0, "gpu: {memory: 6GiB}, replicas: {min: 0}") }
        self.mesh.deployments[1].gpu = Deployment.GPURequest(bytes: 0, isEstimated: true)
        self.mesh.demand("model/a", 1)
        self.mesh.settle(need: GPUNeed(least: 6 * gib, wanted: 16 * gib))
        self.mesh.demand("model/a", 0)
        self.mesh.plan(after: 60)
        self.mesh.demand("model/b", 1)
        self.mesh.settle(need: GPUNeed(least: 6 * gib, wanted: 16 * gib))
        #expect(self.mesh.summary == ["b@n1:gpu.0 ready"])
        #expect(self.mesh.ledger.replicas.map(\.bytes) == [16 * gib])
    }

    @Test mutating func aNeedThatExceedsTheCardMovesTheReplicaOrIsRefused() throws {
        self.mesh.add("n1", cards: ["A": 12])
        self.mesh.add("n2", cards: ["B": 24])
        let spec = #"gpu: {memory: 8GiB}, prefers: [{weight: 5, when: 'name == "n1"'}]"#
        self.mesh.deployments = [try model("a", spec)]
        self.mesh.settle(need: GPUNeed(least: 20 * gib, wanted: 20 * gib))
        #expect(self.mesh.summary == ["a@n2:gpu.0 ready"])
        self.mesh.deployments = [try model("b", spec)]
        self.mesh.settle(need: GPUNeed(least: 30 * gib, wanted: 30 * gib))
        let obstacle = try #require(self.mesh.obstacles["model/b"])
        #expect(self.mesh.summary == [] && obstacle.isLasting)
        #expect(obstacle.reason.hasSuffix("n2: its largest GPU has 24.0GiB, 30.0GiB needed"))
    }

    @Test mutating func placementPrefersTheNodeWithTheFileWhileThePinLasts() throws {
        self.mesh.add("n1", cards: ["A": 24])
        self.mesh.add("n2", cards: ["B": 24])
        self.mesh.survey.sites[1].report?.cached = ["first"]
        self.mesh.deployments = [try model("a", "source: 'hf://acme/a/a.gguf', gpu: {memory: 8GiB}")]
        let source = try #require(HubSources(self.mesh.deployments[0])).name
        for name in ["first", "second"] {
            let pin = WeightsPin(source: source, commit: name, checksums: ["a.gguf": name])
            self.mesh.apply(.pin(key: "model/a", pin: pin))
        }
        self.mesh.settle()
        #expect(self.mesh.summary == ["a@n2:gpu.0 ready"])
        #expect(self.mesh.ledger.pin(of: "model/a")?.commit == "first")
        self.mesh.deployments = [try model("a", "source: 'hf://acme/a/b.gguf', gpu: {memory: 8GiB}")]
        self.mesh.plan()
        #expect(self.mesh.ledger.pin(of: "model/a") == nil)
    }

    @Test mutating func aLedgerWithoutUUIDsKeepsItsReplicasAndCountsThemByCard() throws {
        self.mesh.add("n1", cards: ["A": 24])
        self.mesh.add("n2", cards: ["A": 24])
        self.mesh.deployments = try ["a", "b"].map { try model($0, "gpu: {memory: 16GiB}") }
        let stored = """
            {"version": 2, "failures": [], "started": {}, "replicas": [{"id": 1, "key": "model/a", "node": "n1",
             "revision": "\(self.mesh.deployments[0].revision)", "boot": 1, "devices": ["gpu.0"], "bytes": \(16 * gib),
             "reason": "", "createdAt": 1, "readyAt": 2, "isStopping": false}]}
            """
        self.mesh.ledger = try JSON.decode(Ledger.self, from: Array(stored.utf8))
        self.mesh.settle()
        #expect(self.mesh.summary == ["a@n1:gpu.0 ready"])
        #expect(self.mesh.ledger.replicas.map(\.id) == [1])
    }

    @Test mutating func aRefusalNeverShowsEqualSizes() throws {
        self.mesh.add("n1", cards: ["A": 24])
        self.mesh.survey.sites[0].report?.devices[0].total = 24_564 << 20
        self.mesh.deployments = try [("a", 8), ("b", 16), ("c", 24)].map { try model($0, "gpu: {memory: \($1)GiB}") }
        self.mesh.settle()
        #expect(self.mesh.obstacles["model/b"]?.reason.hasPrefix("n1: 16384MiB needed on 1 GPU") == true)
        #expect(self.mesh.obstacles["model/b"]?.reason.contains("of 24564MiB, with 8192MiB reserved") == true)
        #expect(self.mesh.obstacles["model/c"]?.reason == "n1: its largest GPU has 24564MiB, 24576MiB needed")
    }
}

extension TestMesh {
    /// `cards` has the UUID of each device, and its size in GiB.
    mutating func add(_ name: String, cards: KeyValuePairs<String, Int>) {
        var labels: [Label] = []
        for (index, card) in cards.enumerated() {
            labels += [Label("gpu.\(index).uuid", card.key), Label("gpu.\(index).memory.total", "\(card.value)GiB")]
        }
        self.add(name, capabilities: labels)
    }
}
