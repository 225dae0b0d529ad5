import MeshCore
import MeshMembership
import Testing

@Suite("Witnesses")
struct WitnessTests {
    /// Node 1 has only its stream to node 0. It has run so for a minute.
    private func mesh() -> TestMesh {
        var mesh = TestMesh()
        for _ in 0..<4 { mesh.boot() }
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
        var mesh = self.mesh()
        #expect(!mesh.changes.contains { $0.change.to != .alive })
        #expect(self.requests(to: 0, in: mesh) > 0)
        mesh.isCut = { $0 == 1 || $1 == 1 }
        let isDead = mesh.run(for: .seconds(12)) { $0.state(of: 1, at: 2) == .dead }
        #expect(isDead)
    }

    private func frames(_ kind: MessageKind, in mesh: TestMesh) -> [(at: Instant, from: NodeID, to: NodeID)] {
        mesh.arrivals.compactMap { arrival in
            guard case .frame(let bytes, let from, let to) = arrival.delivery, bytes[1] == kind.rawValue else {
                return nil
            }
            return (arrival.at, from, to)
        }
    }

    @Test("without UDP, a probe dials three witnesses at a time")
    func fewDials() {
        var mesh = TestMesh.joined(12)
        mesh.loses = { _, _ in true }
        mesh.run(for: .seconds(10))
        mesh.isCut = { $0 == 11 || $1 == 11 }
        mesh.run(for: .seconds(10))
        // Only the seed has open streams.
        let dials = self.frames(.witnessRequest, in: mesh).filter { ![$0.from, $0.to].contains(TestMesh.id(0)) }
        let byProbe = Dictionary(grouping: dials) { "\($0.from) \($0.at)" }
        #expect(byProbe.values.map(\.count).max() == 3)
    }

    @Test("without UDP, a probe dials further witnesses if the first cannot be dialled")
    func furtherDials() {
        var mesh = TestMesh.joined(12)
        mesh.loses = { _, _ in true }
        mesh.run(for: .seconds(3))
        mesh.closeStreams(of: 1)
        mesh.isCut = { ($0 == 1 || $1 == 1) && $0 != 0 && $1 != 0 }
        mesh.run(for: .seconds(12))
        #expect(mesh.nodes[1]?.probeTally.failed == 0)
        #expect(mesh.nodes[1]?.probeTally.indirect ?? 0 >= 9)
    }

    @Test("a probe dials no further witness once three have accepted")
    func enoughDials() {
        var mesh = TestMesh.joined(12)
        mesh.loses = { _, _ in true }
        mesh.closeStreams()
        mesh.run(for: .seconds(3))
        mesh.isCut = { $0 == 11 || $1 == 11 }
        let earlier = self.frames(.witnessRequest, in: mesh).count
        let isAsked = mesh.run(for: .seconds(12)) { mesh in
            guard case .frame(let bytes, _, _)? = mesh.arrivals.last?.delivery else { return false }
            return bytes[1] == MessageKind.witnessRequest.rawValue && mesh.arrived < mesh.arrivals.count
        }
        let first = self.frames(.witnessRequest, in: mesh).dropFirst(earlier)
        for request in first { mesh.openStream(between: Int(request.from.low), and: Int(request.to.low)) }
        mesh.run(for: .milliseconds(400))
        let later = self.frames(.witnessRequest, in: mesh).dropFirst(earlier).filter { $0.from == first.last?.from }
        #expect(isAsked)
        #expect(later.count == 3)
    }

    @Test("no witness is asked about a member that answers over an open stream after 80 ms")
    func slowStream() {
        var mesh = TestMesh.joined(3)
        mesh.loses = { _, _ in true }
        let (prober, target) = (TestMesh.id(0), TestMesh.id(1))
        let isPinged = mesh.run(for: .seconds(5)) { mesh in
            self.frames(.streamPing, in: mesh).contains { $0.from == prober && $0.to == target }
        }
        mesh.pause(1, for: .milliseconds(80))
        mesh.run(for: .milliseconds(400))
        #expect(isPinged)
        #expect(!self.frames(.witnessRequest, in: mesh).contains { $0.from == prober })
    }

    @Test("the first probe of a member behind NAT waits for a witness that needs 700 ms")
    func slowFirstWitness() {
        var mesh = TestMesh.joined(2)
        let newcomer = mesh.boot()
        mesh.loses = { $1 == newcomer }
        mesh.isCut = { [$0, $1].sorted() == [1, newcomer] }
        mesh.join(newcomer, through: 0)
        let isAsked = mesh.run(for: .seconds(5)) { mesh in
            self.frames(.witnessRequest, in: mesh).contains { $0.from == TestMesh.id(1) }
        }
        mesh.pause(0, for: .milliseconds(700))
        mesh.run(for: .seconds(5))
        #expect(isAsked)
        #expect(!mesh.changes.contains { $0.node == 1 && $0.change.to != .alive })
    }

    @Test("only six members are asked early about a member that has not answered yet")
    func fewAskedEarly() {
        var mesh = TestMesh.joined(20)
        let newcomer = mesh.boot()
        mesh.loses = { $0 == 1 && $1 == newcomer }
        mesh.join(newcomer, through: 0)
        // A helper's answer ends that probe before all witnesses would be asked.
        let isProbed = mesh.run(for: .seconds(60)) { $0.nodes[1]?.probeTally.indirect == 1 }
        let requests = mesh.arrivals.count { arrival in
            switch arrival.delivery {
            case .datagram(let bytes, let from, _):
                from == TestMesh.endpoint(1) && bytes[PacketHeader.byteCount] == MessageKind.witnessRequest.rawValue
            case .frame(let bytes, let from, _):
                from == TestMesh.id(1) && bytes[1] == MessageKind.witnessRequest.rawValue
            }
        }
        #expect(isProbed)
        #expect(requests == 6)
    }

    @Test("a member that a helper reaches is out of reach after the second probe, not after the first")
    func reachedByHelper() {
        var mesh = TestMesh.joined(2)
        let newcomer = mesh.boot()
        mesh.isCut = { [$0, $1].sorted() == [1, newcomer] }
        mesh.join(newcomer, through: 0)
        for (probes, isNeighbour) in [(1, true), (2, false)] {
            let isProbed = mesh.run(for: .seconds(5)) { $0.nodes[1]?.probeTally.indirect == UInt64(probes) }
            #expect(isProbed)
            #expect(mesh.neighbours[1]?.contains(TestMesh.id(newcomer)) == isNeighbour)
        }
    }

    @Test("a member that depends on its stream hears at once of a suspicion and of its refutation")
    func refutationOverStream() {
        var mesh = self.mesh()
        mesh.pause(3, for: .seconds(3))
        let isSuspected = mesh.run(for: .seconds(3)) { $0.state(of: 3, at: 0) == .suspect }
        mesh.run(for: .milliseconds(2))
        #expect(isSuspected && mesh.state(of: 3, at: 1) == .suspect)
        let isRefuted = mesh.run(for: .seconds(4)) { $0.state(of: 3, at: 0) == .alive }
        mesh.run(for: .milliseconds(2))
        #expect(isRefuted && mesh.state(of: 3, at: 1) == .alive)
    }
}
