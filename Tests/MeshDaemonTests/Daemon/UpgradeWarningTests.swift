import MeshCore
import MeshMembership
import MeshRuntime
import Testing

@testable import MeshDaemon

@Suite("What status says of an unfinished upgrade")
struct UpgradeWarningTests {
    private func server(_ number: UInt32) -> ExpectedServer {
        ExpectedServer(
            id: NodeID(high: 0, low: UInt64(number)), name: "n\(number)",
            endpoint: Endpoint(ipv4: 0x0A00_0000 + number, port: 7946), holdsReplicas: true)
    }

    private func member(_ number: UInt32, isOld: Bool, state: MemberState = .alive) -> Member {
        let server = self.server(number)
        let old: ClosedRange<UInt8> = ProtocolVersion.previous...ProtocolVersion.previous
        let description = MemberDescription(
            id: server.id, boot: Boot(epoch: 1, nonce: 1), endpoint: server.endpoint, name: server.name,
            version: isOld ? "0.7.0" : "0.8.0", protocols: isOld ? old : ProtocolVersion.spoken)
        return Member(description: description, state: state, incarnation: 0, since: Instant(nanoseconds: 0))
    }

    /// The warning on n1, which is upgraded.
    private func text(_ others: [Member], expected: [UInt32] = []) -> String {
        let roster = Roster(
            gossip: [self.member(1, isOld: false)] + others, expected: expected.map(self.server),
            start: Instant(nanoseconds: 0), mayHoldReplicas: { _ in true })
        return roster.upgradeWarning.text
    }

    @Test("it names only the members of the previous release")
    func running() {
        let text = self.text([self.member(4, isOld: true), self.member(3, isOld: false), self.member(2, isOld: true)])
        #expect(text.hasSuffix("is unfinished, and its new features wait for n2 (0.7.0), n4 (0.7.0)"))
    }

    @Test("it names a server that is expected back, and not one that has left for good")
    func down() {
        let others = [self.member(2, isOld: true, state: .left), self.member(3, isOld: true, state: .left)]
        let text = self.text(others, expected: [2, 4])
        #expect(text.hasSuffix("wait for n2 (0.7.0, down), n4 (version unknown, down)"))
    }

    @Test("it blames no member once all are upgraded")
    func upgraded() {
        let text = self.text([self.member(2, isOld: false, state: .dead)], expected: [2])
        #expect(text.hasSuffix("wait for the mesh to turn them on"))
    }

    @Test("it names at most five members")
    func many() {
        let numbers: [UInt32] = [2, 3, 4, 5, 6, 7, 8]
        let text = self.text(numbers.map { self.member($0, isOld: true) })
        #expect(text.hasSuffix("n6 (0.7.0) and 2 more"))
    }
}
