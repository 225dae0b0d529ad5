import MeshCore
import MeshPlacement
import MeshRaft
import MeshRuntime
import Testing

/// Of a node that does not lead the meta group; what its leader does, simulated meshes show.
@Suite("Reports and orders about replicas") struct PlacementControllerTests {
    private static let nodes = (1...3).map { NodeID(high: 0, low: $0) }
    private static let partition = Partition(index: 0)

    private var controller = PlacementController(
        local: Self.nodes[0], placement: Placement(cluster: ClusterID(high: 1, low: 1), partitions: 1), replicas: 3,
        seed: 1)
    private var now = Instant(nanoseconds: 1)

    init() { self.see(Self.nodes) }

    @discardableResult
    private mutating func step(_ input: PlacementController.Input) -> [PlacementController.Effect] {
        var effects: [PlacementController.Effect] = []
        self.controller.step(input, at: Moment(now: self.now, wall: 0), into: &effects)
        return effects
    }

    private mutating func see(_ nodes: [NodeID], boot: UInt64 = 1) {
        let members = nodes.map {
            MeshMember(
                id: $0, name: $0.short, endpoint: Endpoint(ipv4: 1, port: 1), health: .alive(since: self.now),
                boot: boot)
        }
        self.step(.members(members))
    }

    /// Who gets a report at the next look.
    private mutating func reportsTo() -> [NodeID] {
        self.step(.look([], nil)).compactMap { if case .send(.report, let node) = $0 { node } else { nil } }
    }

    private mutating func order(heir: ReplicaID? = nil) -> [PlacementController.Effect] {
        let order = PlacementOrder(partition: Self.partition, voters: Self.nodes, heir: heir)
        return self.step(.frame(.orders([order], replicas: 3), from: Self.nodes[1], nil))
    }

    @Test("a report goes to each new leader, again after ten seconds, and to another member if the leader is gone")
    mutating func reports() {
        self.step(.leader(Self.nodes[1]))
        #expect(self.reportsTo() == [Self.nodes[1]])
        #expect(self.reportsTo() == [])
        self.now = self.now + .seconds(10)
        #expect(self.reportsTo() == [Self.nodes[1]])
        self.see([Self.nodes[0], Self.nodes[2]])
        #expect(self.reportsTo() == [Self.nodes[2]])
    }

    @Test("an order is passed on once, and taken back when its partition is led elsewhere") mutating func orders() {
        func voters(_ effects: [PlacementController.Effect]) -> [[NodeID]] {
            effects.compactMap { if case .place(Self.partition, let voters) = $0 { voters } else { nil } }
        }
        #expect(voters(self.order()) == [Self.nodes])
        #expect(voters(self.order()) == [])
        #expect(voters(self.step(.look([], nil))) == [[]])
    }

    @Test("who was elected believes no late word of another leader") mutating func elected() {
        self.step(.leader(Self.nodes[0]))
        self.step(.frame(.elsewhere(Self.nodes[1]), from: Self.nodes[2], nil))
        #expect(self.order().count == 0)
        #expect(self.reportsTo() == [])
    }

    @Test("nothing is handed to a node that stops, until it is back") mutating func stopping() {
        let heir = ReplicaID(node: Self.nodes[2], addedAt: 1)
        _ = self.order()
        self.step(.frame(.stopping(boot: 1), from: heir.node, nil))
        #expect(self.order(heir: heir).count == 0)
        self.see(Self.nodes, boot: 2)
        #expect(self.order(heir: heir).count == 1)
    }
}
