import MeshCore
import MeshRaft
import MeshRuntime
import Testing

@Suite("The timers of a shard's groups")
struct TimerGridTests {
    /// What the leader of eight sleeping groups sends for one entry in each, 10 ms apart, until they sleep again.
    private func frames(_ settings: ShardSettings) -> Int {
        var mesh = ShardMesh(3, settings: settings)
        let groups = (1...8).map { GroupID($0) }
        for group in groups { mesh.step(0, .command(1, group, .create(ShardTests.incarnation))) }
        mesh.pass(.seconds(1))
        for group in groups { mesh.step(0, .place(group, mesh.nodes.map(\.id))) }
        mesh.pass(.seconds(5))
        let before = mesh.nodes[0].shard.counters.framesSent
        for group in groups {
            mesh.step(0, .request(group, .command(2, TallyState.payload(1, 1))))
            mesh.pass(.milliseconds(10))
        }
        mesh.pass(.seconds(2))
        for group in groups {
            #expect(mesh.nodes.dropFirst().allSatisfy { $0.shard.raft(of: group)?.isAsleep == true })
            #expect(mesh.nodes.allSatisfy { $0.shard.state(of: group)?.commands == 1 })
        }
        return mesh.nodes[0].shard.counters.framesSent - before
    }

    @Test("fire together, so that the groups share frames")
    func shared() {
        var separate = ShardSettings()
        (separate.raft.grid, separate.raft.reserveLag) = (.zero, .zero)
        #expect(self.frames(ShardSettings()) * 4 < self.frames(separate) * 3)
    }
}
