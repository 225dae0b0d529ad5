import MeshCore
import MeshMembership
import Testing

@Suite("Witnesses")
struct WitnessTests {
    /// Node 1 has only its stream to node 0, which speaks protocols up to `protocolMax`. It has run so for a minute.
    private func mesh(protocolMax: UInt8) -> TestMesh {
        var mesh = TestMesh()
        for _ in 0..<4 { mesh.boot() }
        var witness = TestMesh.description(0)
        witness.protocols = witness.protocols.lowerBound...protocolMax
        mesh.nodes[0] = Membership(local: witness, configuration: .lan, seed: 1, at: mesh.now)
        for node in 1..<4 { mesh.join(node, through: 0) }
        mesh.run(for: .seconds(5))
        mesh.loses = { $0 == 1 || $1 == 1 }
        mesh.isCut = { ($0 == 1 || $1 == 1) && $0 != 0 && $1 != 0 }
        mesh.run(for: .seconds(60))
        return mesh
    }

    private func requests(to node: Int, in mesh: TestMesh) -> Int {
        let kind = MessageKind.witnessRequest.rawValue
        return mesh.arrivals.count { arrival in
            switch arrival.delivery {
            case .datagram(let bytes, _, let to): to == TestMesh.endpoint(node) && bytes[PacketHeader.byteCount] == kind
            case .frame(let bytes, _, let to): to == TestMesh.id(node) && bytes[1] == kind
            }
        }
    }

    @Test("one open stream keeps a member from suspicion, and no longer than it works")
    func oneStream() {
        var mesh = self.mesh(protocolMax: ProtocolVersion.current)
        #expect(!mesh.changes.contains { $0.change.to != .alive })
        #expect(self.requests(to: 0, in: mesh) > 0)
        mesh.isCut = { $0 == 1 || $1 == 1 }
        let isDead = mesh.run(for: .seconds(12)) { $0.state(of: 1, at: 2) == .dead }
        #expect(isDead)
    }

    @Test("a member of an older version is not asked")
    func olderMember() {
        #expect(self.requests(to: 0, in: self.mesh(protocolMax: ProtocolVersion.sixthRunFormat)) == 0)
    }
}
