import MeshCore
import MeshMembership
import Testing

@Suite("A node that depends on its streams")
struct StreamSeekingTests {
    /// The receivers of the frames in which node 1 has introduced itself.
    private func introductions(in mesh: TestMesh) -> [NodeID] {
        mesh.arrivals.compactMap { arrival in
            guard case .frame(let bytes, TestMesh.id(1), let to) = arrival.delivery,
                bytes[1] == MessageKind.alive.rawValue
            else { return nil }
            return to
        }
    }

    @Test("dials nine members when a probe goes unanswered, unless it has three streams", arguments: [1, 2, 3])
    func seeksStreams(streams: Int) {
        var mesh = TestMesh.joined(12)
        for peer in 2..<streams + 1 { mesh.openStream(between: 1, and: peer) }
        mesh.loses = { from, _ in from == 1 }
        _ = mesh.run(for: .seconds(2)) { !self.introductions(in: $0).isEmpty }
        let dialled = self.introductions(in: mesh).count
        // With two streams, eight are left if the probe's target is not one of those two.
        #expect(streams < 3 ? (8...9).contains(dialled) : dialled == 0)
    }

    @Test("dials a member that does not accept only once per push/pull interval")
    func rarely() {
        var mesh = TestMesh.joined(5)
        mesh.loses = { from, _ in from == 1 }
        mesh.run(for: .seconds(3.5))
        #expect(self.introductions(in: mesh).sorted() == (2...4).map(TestMesh.id).sorted())
    }

    @Test("finds a dead server that is back, also without UDP")
    func serverIsBack() {
        var mesh = TestMesh.joined(2)
        mesh.loses = { _, _ in true }
        mesh.kill(0)
        mesh.run(for: .seconds(10))
        #expect(mesh.state(of: 0, at: 1) == .dead)
        mesh.reboot(0, epoch: 2)
        let isFound = mesh.run(for: .seconds(40)) { $0.isConverged }
        #expect(isFound)
    }

    @Test("hears at once of each new member")
    func newcomers() {
        var mesh = TestMesh.joined(12)
        mesh.loses = { $0 == 1 || $1 == 1 }
        mesh.run(for: .seconds(25))
        for _ in 0..<4 {
            let newcomer = mesh.boot()
            mesh.join(newcomer, through: 0)
            mesh.run(for: .milliseconds(3))
            #expect(mesh.state(of: newcomer, at: 1) == .alive)
        }
    }

    @Test("becomes known to a witness that gossip has missed")
    func unknownAsker() {
        var mesh = TestMesh()
        let (witness, asker) = (mesh.boot(), mesh.boot())
        mesh.openStream(between: witness, and: asker)
        // A sequence number and the id of some target follow the kind.
        let request = [ProtocolVersion.layout, MessageKind.witnessRequest.rawValue] + [UInt8](repeating: 1, count: 20)
        mesh.receive(witness, frame: request, from: TestMesh.id(asker))
        mesh.run(for: .milliseconds(5))
        #expect(mesh.state(of: asker, at: witness) == .alive)
    }
}
