import MeshCore
import Testing

@testable import MeshTransport

@Suite("Choosing the advertised address")
struct AddressChoiceTests {
    private static let lan = Endpoint(ipv4: 0xC0A8_0114, port: 7946)
    private static let vpn = Endpoint(ipv4: 0x6440_0001, port: 7946)
    private static let ipv6 = Endpoint(high: 0xFD00_0000_0000_0000, low: 2, port: 7946)
    private static let local = [
        Endpoint(ipv4: 0x7F00_0001, port: 7946), Endpoint(high: 0, low: 1, port: 7946),
        Endpoint(high: 0xFE80_0000_0000_0000, low: 1, port: 7946),
    ]

    private static func id(_ number: UInt64) -> NodeID { NodeID(high: 0, low: number) }

    private func trial(_ address: Endpoint, reachedBy: [UInt64] = [], missedBy: [UInt64] = []) -> AddressTrial {
        let outcomes =
            reachedBy.map { (Self.id($0), DialOutcome.reached) }
            + missedBy.map { (Self.id($0), DialOutcome.unreachable) }
        return AddressTrial(address, outcomes: Dictionary(uniqueKeysWithValues: outcomes))
    }

    /// The witnesses are numbered from 1, and `routes` has the local address of the route to each.
    private func move(from present: AddressTrial, to candidates: [AddressTrial], routes: Endpoint?...) -> Endpoint? {
        let witnesses = routes.enumerated().map { (id: Self.id(UInt64($0.offset) + 1), route: $0.element) }
        return present.improvement(among: candidates, for: witnesses)
    }

    private func dial(_ outcome: DialOutcome, from source: Endpoint?) -> PathReport.Dial {
        let source = source.map { Endpoint(high: $0.high, low: $0.low, port: 40000) }
        return PathReport.Dial(outcome: outcome, endpoint: Self.lan, source: source)
    }

    @Test("an address that works for everyone is kept")
    func kept() {
        let (lan, vpn) = (self.trial(Self.lan, reachedBy: [1]), self.trial(Self.vpn, reachedBy: [1]))
        #expect(self.move(from: lan, to: [vpn], routes: Self.vpn) == nil)
    }

    @Test("the address that the most members reach is taken")
    func improved() {
        let lan = self.trial(Self.lan, reachedBy: [1], missedBy: [2, 3])
        let candidates = [self.trial(Self.vpn, reachedBy: [1, 2]), self.trial(Self.ipv6, reachedBy: [1, 2, 3])]
        #expect(self.move(from: lan, to: candidates, routes: Self.lan, Self.vpn, Self.ipv6) == Self.ipv6)
    }

    @Test("of two addresses that each suit other members, neither replaces the other")
    func noFlapping() {
        let lan = self.trial(Self.lan, reachedBy: [1], missedBy: [2, 3])
        let vpn = self.trial(Self.vpn, reachedBy: [2, 3], missedBy: [1])
        #expect(self.move(from: lan, to: [vpn], routes: Self.vpn, Self.vpn, Self.vpn) == nil)
        #expect(self.move(from: vpn, to: [lan], routes: Self.lan, Self.lan, Self.lan) == nil)
    }

    @Test("an absent server prevents a move, unless the route to it uses the new address")
    func absentServer() {
        let (lan, vpn) = (self.trial(Self.lan, missedBy: [2]), self.trial(Self.vpn, reachedBy: [2]))
        #expect(self.move(from: lan, to: [vpn], routes: Self.lan, Self.vpn) == nil)
        #expect(self.move(from: lan, to: [vpn], routes: nil, Self.vpn) == nil)
        #expect(self.move(from: lan, to: [vpn], routes: Self.vpn, Self.vpn) == Self.vpn)
    }

    @Test("neither a route nor an inconclusive dial is a reason to move")
    func noGuess() {
        let lan = self.trial(Self.lan, reachedBy: [1])
        #expect(self.move(from: self.trial(Self.vpn, reachedBy: [1]), to: [lan], routes: Self.vpn, Self.lan) == nil)
        let silent = AddressTrial(Self.vpn, outcomes: [Self.id(1): .inconclusive])
        #expect(self.move(from: silent, to: [lan], routes: Self.lan) == nil)
    }

    @Test("the most frequent route comes first, and loopback and link-local addresses are never taken")
    func candidates() {
        let routes = Self.local + Self.local + [Self.vpn, Self.lan, Self.lan]
        #expect(AddressTrial.candidates(among: routes) == [Self.lan, Self.vpn])
    }

    @Test("a move or a fault counts only after two rounds in a row have found it")
    func confirmation() {
        var rounds = AddressRounds(isWorkstation: false)
        let fine = AddressRounds.Verdict(address: Self.lan)
        let move = AddressRounds.Verdict(address: Self.lan, better: Self.vpn)
        let fault = AddressRounds.Verdict(address: Self.lan, fault: .elsewhere("100.64.0.1"))
        let confirmed = [move, fine, move, fault, fault, move, move].map { rounds.confirms($0) }
        #expect(confirmed == [false, false, false, false, true, false, true])
    }

    @Test(
        "the rounds for a lasting fault become rare",
        arguments: [(false, [0, 10, 20, 40, 60, 60, 60]), (true, [0, 10, 20, 40, 80, 160, 300])])
    func backOff(isWorkstation: Bool, seconds: [Int]) {
        var rounds = AddressRounds(isWorkstation: isWorkstation)
        for pause in seconds {
            _ = rounds.confirms(AddressRounds.Verdict(address: Self.lan, fault: .closed))
            #expect(rounds.pause == .seconds(pause))
        }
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
