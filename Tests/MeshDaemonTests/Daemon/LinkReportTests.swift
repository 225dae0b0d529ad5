import MeshCore
import MeshMembership
import MeshRuntime
import MeshTransport
import Testing

@testable import MeshDaemon

@Suite("What status says of addresses and links")
struct LinkReportTests {
    private func id(_ number: UInt32) -> NodeID { NodeID(high: UInt64(number) << 56, low: 0) }

    private func member(
        _ number: UInt32, at host: UInt32? = nil, fault: AddressFault? = nil, cutFrom peers: [UInt32] = [],
        isStreamOnly: Bool = false
    ) -> Member {
        let description = MemberDescription(
            id: self.id(number), boot: Boot(epoch: 1, nonce: 1),
            endpoint: Endpoint(ipv4: 0x0A00_0000 + (host ?? number), port: 7946), name: "n\(number)")
        let links = LinkReport.field(of: peers.map { BrokenLink(peer: self.id($0), relay: nil) })
        return Member(
            description: description, state: .alive, incarnation: 0, since: Instant(nanoseconds: 0),
            capabilities: [fault?.field, links].compactMap(\.self), isStreamOnly: isStreamOnly)
    }

    /// The warnings on n1.
    private func warnings(_ others: Member..., workstations: [UInt32] = []) -> [Warning] {
        LinkReport(
            members: [self.member(1)] + others, workstations: Set(workstations.map(self.id)), local: self.id(1),
            own: ([], nil)
        ).warnings
    }

    @Test("servers that share an address are told of --advertise and of no port")
    func shared() {
        let found = self.warnings(self.member(2, at: 9, isStreamOnly: true), self.member(3, at: 9))
        #expect(found.map(\.text) == ["n2 and n3 advertise the same address, 10.0.0.9:7946"])
        #expect(found.allSatisfy { $0.fix.contains("--advertise") })
    }

    @Test(
        "a wrong address explains lost datagrams and broken links",
        arguments: [AddressFault.elsewhere("::2"), .taken, .otherPort(7000)])
    func wrongAddress(fault: AddressFault) {
        let found = self.warnings(self.member(2, fault: fault, isStreamOnly: true), self.member(3, cutFrom: [2]))
        #expect(found.first == fault.warning(about: "n2", at: Endpoint(ipv4: 0x0A00_0002, port: 7946)))
        #expect(found.count == 3 && found.allSatisfy { $0.fix.contains("--advertise") && !$0.fix.contains("UDP") })
    }

    @Test("a port that no member can dial gets no second warning for UDP")
    func closed() {
        let found = self.warnings(self.member(2, fault: .closed, isStreamOnly: true))
        #expect(found.map { $0.text.hasPrefix("no member can dial n2") } == [true])
    }

    @Test("a loopback address is named as such")
    func loopback() {
        let warning = AddressFault.elsewhere("10.0.0.2").warning(about: "n2", at: Endpoint(ipv4: 0x7F00_0001, port: 1))
        #expect(warning.text.contains("loopback address 127.0.0.1:1") && warning.fix.contains("such as 10.0.0.2"))
    }

    @Test("blocked UDP at a right address names the port")
    func blocked() {
        let found = self.warnings(self.member(2, isStreamOnly: true))
        #expect(found.map(\.fix) == ["open UDP port 7946 there and 7946 here"])
    }

    @Test("workstations behind NAT cause no warning, even with the same private address")
    func workstations() {
        let found = self.warnings(
            self.member(2, cutFrom: [3]),
            self.member(3, at: 9, fault: .elsewhere("192.0.2.3"), cutFrom: [4], isStreamOnly: true),
            self.member(4, at: 9, fault: .elsewhere("192.0.2.4"), isStreamOnly: true), workstations: [3, 4])
        #expect(found.isEmpty)
    }

    @Test("the only server that can relay is named, and one of two is not")
    func soleRelay() {
        let (second, third) = (self.member(2, cutFrom: [3]), self.member(3))
        let isNamed = { (warning: Warning) in
            warning.text.hasPrefix("the mesh depends on n1 to relay between n2 and n3")
        }
        #expect(self.warnings(second, third).contains(where: isNamed))
        #expect(self.warnings(second, third, self.member(4), workstations: [4]).contains(where: isNamed))
        #expect(self.warnings(second, third, self.member(4)).map(\.text) == ["the link between n2 and n3 is broken"])
    }
}
