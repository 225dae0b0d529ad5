import MeshCore
import MeshRaft
import MeshRuntime
import Testing

@Suite("What a shard has applied")
struct LateWritingTests {
    private static let group = ShardTests.group

    private static func founded() -> ShardMesh {
        var mesh = ShardMesh(1)
        mesh.step(0, .command(1, self.group, .create(ShardTests.incarnation)))
        mesh.pass(.seconds(1))
        return mesh
    }

    private static func add(_ id: UInt64) -> TallyShard.Input {
        .request(self.group, .command(id, TallyState.payload(1, 1)))
    }

    @Test("is written late and once, at once for who reads it, and made again after a crash")
    func writtenLate() throws {
        var mesh = Self.founded()
        let written = try #require(mesh.nodes[0].disk.groups[Self.group]?.applied)
        for id in 10..<13 as Range<UInt64> { mesh.step(0, Self.add(id)) }
        #expect(mesh.sum(12, on: 0) == 3)
        #expect(mesh.nodes[0].disk.groups[Self.group]?.applied == written)
        mesh.restart(0)
        mesh.pass(.seconds(1))
        mesh.step(0, Self.add(20))
        #expect(mesh.sum(20, on: 0) == 4)
        mesh.step(0, .write(Self.group, then: {}))
        let tally = mesh.nodes[0].disk.read(.key(TallyState.diskKey(1)), Self.group).first
        #expect(tally?.value == [0, 0, 0, 0, 0, 0, 0, 4])
        let jobs = mesh.nodes[0].disk.jobs
        for id in 30..<33 as Range<UInt64> { mesh.step(0, Self.add(id)) }
        mesh.pass(mesh.settings.writeDelay)
        let group = mesh.nodes[0].disk.groups[Self.group]
        #expect(group?.applied == group?.entries.last?.index)
        // A read of the key, three writes of entries, and one of the state.
        #expect(mesh.nodes[0].disk.jobs - jobs == 5)
    }

    @Test("waits longer while entries keep coming, but not for ever")
    func writtenLater() throws {
        var mesh = Self.founded()
        let written = try #require(mesh.nodes[0].disk.groups[Self.group]?.applied)
        for id in 10..<21 as Range<UInt64> {
            mesh.step(0, Self.add(id))
            mesh.pass(.milliseconds(100))
            if id == 17 { #expect(mesh.nodes[0].disk.groups[Self.group]?.applied == written) }
        }
        #expect(mesh.nodes[0].disk.groups[Self.group]?.applied != written)
    }
}
