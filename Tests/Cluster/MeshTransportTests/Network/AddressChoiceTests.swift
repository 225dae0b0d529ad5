import MeshCore
import MeshTransport
import Testing

@Suite("Choosing the advertised address")
struct AddressChoiceTests {
    private static let lan = Endpoint(ipv4: 0xC0A8_0114, port: 7946)
    private static let vpn = Endpoint(ipv4: 0x6440_0001, port: 7946)
    private static let ipv6 = Endpoint(high: 0xFD00_0000_0000_0000, low: 2, port: 7946)
    private static let local = [
        Endpoint(ipv4: 0x7F00_0001, port: 7946), Endpoint(high: 0, low: 1, port: 7946),
        Endpoint(high: 0xFE80_0000_0000_0000, low: 1, port: 7946),
    ]

    private func trial(_ address: Endpoint, _ members: UInt64...) -> AddressTrial {
        AddressTrial(address, reachedBy: Set(members.map { NodeID(high: 0, low: $0) }))
    }

    private func dial(_ outcome: DialOutcome, from source: Endpoint?) -> PathReport.Dial {
        let source = source.map { Endpoint(high: $0.high, low: $0.low, port: 40000) }
        return PathReport.Dial(outcome: outcome, endpoint: Self.lan, source: source)
    }

    @Test("an address that works for everyone is kept")
    func kept() {
        #expect(self.trial(Self.lan, 1, 2).improvement(among: [self.trial(Self.vpn, 1, 2)]) == nil)
    }

    @Test("the address that the most members reach is taken")
    func improved() {
        let candidates = [self.trial(Self.vpn, 1, 2), self.trial(Self.ipv6, 1, 2, 3)]
        #expect(self.trial(Self.lan, 1).improvement(among: candidates)?.address == Self.ipv6)
    }

    @Test("of two addresses that each suit other members, neither replaces the other")
    func noFlapping() {
        let (lan, vpn) = (self.trial(Self.lan, 1), self.trial(Self.vpn, 2, 3))
        #expect(lan.improvement(among: [vpn]) == nil && vpn.improvement(among: [lan]) == nil)
    }

    @Test("the most frequent route comes first, and loopback and link-local addresses are never taken")
    func candidates() {
        let routes = Self.local + Self.local + [Self.vpn, Self.lan, Self.lan]
        #expect(AddressTrial.candidates(among: routes) == [Self.lan, Self.vpn])
        #expect(self.trial(Self.lan).improvement(among: Self.local.map { self.trial($0, 1) }) == nil)
    }

    @Test("a failed dial blames the address if the connections come from another, and else the port")
    func faults() {
        #expect(AddressFault([self.dial(.unreachable, from: Self.vpn)]) == .elsewhere("100.64.0.1"))
        #expect(AddressFault([self.dial(.stranger, from: Self.lan)]) == .taken)
        #expect(AddressFault([self.dial(.refused, from: Self.lan)]) == .closed)
    }

    @Test("an address is not blamed without an answer, or if any dial may have reached the node")
    func noFaults() {
        #expect(AddressFault([]) == nil)
        #expect(AddressFault([self.dial(.unreachable, from: nil)]) == nil)
        for outcome in [DialOutcome.reached, .inconclusive] {
            #expect(AddressFault([self.dial(outcome, from: Self.vpn), self.dial(.unreachable, from: Self.vpn)]) == nil)
        }
    }

    @Test("a temporary IPv6 address is not recommended, and one in another subnet is")
    func temporaryAddress() {
        let fault = { (high: UInt64) in
            let source = Endpoint(high: high, low: 7, port: 40000)
            return AddressFault([PathReport.Dial(outcome: .unreachable, endpoint: Self.ipv6, source: source)])
        }
        #expect(fault(Self.ipv6.high) == .closed)
        #expect(fault(Self.ipv6.high + 1) == .elsewhere("fd00:0:0:1::7"))
    }

    @Test("workstations are witnesses only if there is no server")
    func witnesses() {
        let isWorkstation = { (name: String) in name == "laptop" }
        #expect(AddressTrial.witnesses(among: ["laptop", "server"], isWorkstation: isWorkstation) == ["server"])
        #expect(AddressTrial.witnesses(among: ["laptop"], isWorkstation: isWorkstation) == ["laptop"])
    }
}
