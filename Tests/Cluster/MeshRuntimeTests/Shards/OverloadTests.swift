import MeshCore
import MeshRaft
import MeshRuntime
import Testing

@Suite("A group on nodes that are short of CPU time")
struct OverloadTests {
    private static let group = GroupID(7)

    /// Led by node 0.
    private func mesh(isAwake: Bool) -> ShardMesh {
        var mesh = ShardMesh(3)
        mesh.step(0, .command(1, Self.group, .create(GroupIncarnation(counter: 1, id: 99))))
        mesh.pass(.seconds(1))
        mesh.step(0, .place(Self.group, mesh.nodes.map(\.id)))
        mesh.pass(.seconds(5))
        if isAwake { mesh.step(0, .request(Self.group, .command(2, TallyState.payload(1, 1)))) }
        mesh.pass(.milliseconds(50))
        for index in mesh.nodes.indices { mesh.nodes[index].roleChanges = 0 }
        return mesh
    }

    /// The time until another node leads.
    private func failover(_ mesh: inout ShardMesh) -> Duration {
        let start = mesh.now
        while mesh.leader(of: Self.group) ?? 0 == 0, mesh.now < start + .seconds(30) { mesh.pass(.milliseconds(10)) }
        return mesh.now - start
    }

    @Test(
        "keeps its leader while shards are in a turn of three seconds",
        arguments: [[0], [1], [1, 2], [0, 1, 2]], [true, false])
    func longTurn(busy: [Int], isAwake: Bool) {
        var mesh = self.mesh(isAwake: isAwake)
        mesh.occupy(busy, for: .seconds(3))
        mesh.pass(.seconds(2))
        #expect(mesh.nodes.map(\.roleChanges) == [0, 0, 0])
        mesh.step(0, .request(Self.group, .command(3, TallyState.payload(2, 5))))
        #expect(mesh.sum(3, on: 0) == 5)
    }

    @Test("keeps its leader when all nodes stand still for two seconds", arguments: [true, false])
    func pause(isAwake: Bool) {
        var mesh = self.mesh(isAwake: isAwake)
        mesh.now = mesh.now + .seconds(2)
        // The timers fire before anything is read from the network.
        for index in [2, 1, 0] { mesh.step(index, .wake) }
        mesh.pass(.seconds(2))
        #expect(mesh.nodes.map(\.roleChanges) == [0, 0, 0])
    }

    @Test("replaces a leader whose shard hangs")
    func hangs() {
        var mesh = self.mesh(isAwake: true)
        mesh.nodes[0].backlog = []
        mesh.pass(.seconds(11))
        #expect([1, 2].contains { mesh.nodes[$0].shard.raft(of: Self.group)?.role == .leader })
    }

    @Test("replaces a silent leader as fast as ever once the load is forgotten", arguments: [true, false])
    func silence(wasBusy: Bool) {
        var mesh = self.mesh(isAwake: false)
        if wasBusy { mesh.occupy([0, 1, 2], for: .seconds(3)) }
        mesh.pass(.seconds(15))
        mesh.cut = [0]
        #expect(self.failover(&mesh) <= .milliseconds(600))
    }

    @Test("replaces a crashed leader at once, also under load")
    func crash() {
        var mesh = self.mesh(isAwake: true)
        mesh.occupy([0, 1, 2], for: .seconds(3))
        mesh.pass(.milliseconds(300))
        mesh.cut = [0]
        for index in [1, 2] { mesh.step(index, .suspected(ShardMesh.node(0))) }
        #expect(self.failover(&mesh) <= .milliseconds(400))
    }
}
