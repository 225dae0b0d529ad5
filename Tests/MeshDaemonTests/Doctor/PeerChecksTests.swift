import MeshAPI
import MeshCore
import MeshRuntime
import MeshTransport
import Testing

@testable import MeshDaemon

@Suite("What doctor makes of the ways to others")
struct PeerChecksTests {
    private static let all: DatagramSizes = [.small, .full]

    private func peer(
        _ name: String, here: DatagramSizes = all, there: DatagramSizes? = all, ahead: Duration = .zero,
        roundTrip: Duration? = .milliseconds(1), dial: DialOutcome? = .reached, version: String = "1"
    ) -> PeerChecks.Peer {
        var report = PathReport()
        report.roundTrip = roundTrip
        report.clockAhead = ahead
        report.arrivedHere = here
        report.arrivedThere = there
        report.dial = dial.map { PathReport.Dial(outcome: $0, endpoint: Endpoint(ipv4: 0x0A00_0001, port: 7946)) }
        return PeerChecks.Peer(
            name: name, endpoint: Endpoint(ipv4: 0x0A00_0002, port: 7947), version: version, report: report)
    }

    private func bad(_ peers: PeerChecks.Peer...) -> [Finding] {
        PeerChecks(own: ("alpha", Endpoint(ipv4: 0x0A00_0001, port: 7946), "1"), peers: peers).findings()
            .filter { $0.severity != .fine }
    }

    @Test("where everything passes nothing is wrong, and a node alone has nobody to ask")
    func fine() {
        #expect(self.bad(self.peer("beta"), self.peer("gamma")).isEmpty)
        #expect(self.bad().isEmpty)
    }

    @Test("each direction of blocked UDP names the side whose port must be opened")
    func directions() throws {
        let both = try #require(self.bad(self.peer("beta", here: [], there: [])).first)
        #expect(both.check == "udp" && both.what.contains("both ways"))
        #expect(both.fix.contains("7947 on beta") && both.fix.contains("7946 on alpha"))
        let out = try #require(self.bad(self.peer("beta", there: [])).first)
        #expect(out.what.contains("from here does not reach it") && out.fix.contains("7947 on beta"))
        let back = try #require(self.bad(self.peer("beta", here: [])).first)
        #expect(back.what.contains("does not reach this node") && back.fix.contains("7946 on alpha"))
    }

    @Test("a path is narrow only where small packets pass", arguments: [true, false])
    func narrow(isOutward: Bool) {
        let found = self.bad(
            self.peer("beta", here: isOutward ? Self.all : .small, there: isOutward ? .small : Self.all))
        #expect(found.map(\.check) == ["mtu"])
        #expect(self.bad(self.peer("beta", here: [], there: [])).map(\.check) == ["udp"])
    }

    @Test("who does not answer is one problem and not six")
    func silent() {
        let found = self.bad(self.peer("beta", here: [], there: nil, roundTrip: nil, dial: nil))
        #expect(found.map(\.check) == ["members"])
    }

    @Test("a clock that differs from most others is this node's own")
    func clocks() {
        let own = self.bad(self.peer("beta", ahead: .seconds(3)), self.peer("gamma", ahead: .seconds(4)))
        #expect(own.map(\.place) == ["alpha"] && own[0].what.contains("behind"))
        #expect(own[0].severity == .warning)
        let other = self.bad(self.peer("beta"), self.peer("gamma"), self.peer("delta", ahead: .seconds(-60)))
        #expect(other.count == 1 && other[0].place.hasPrefix("delta") && other[0].what.contains("behind this one"))
        #expect(other[0].severity == .problem)
    }

    /// A peer that cannot dial this node, and sees its connections come from a router.
    private var outside: PeerChecks.Peer {
        var peer = self.peer("beta", here: [], dial: .unreachable)
        peer.report.dial?.source = Endpoint(ipv4: 0xC633_6401, port: 40000)
        return peer
    }

    @Test("a server behind NAT is told of --advertise and of no port")
    func ownWrongAddress() {
        let found = self.bad(self.outside)
        #expect(found.map(\.check) == ["ports"])
        #expect(found.allSatisfy { $0.what.contains("come from 198.51.100.1") && $0.fix.contains("--advertise") })
    }

    @Test("a workstation behind NAT has no problem")
    func workstation() {
        let own = ("desk", Endpoint(ipv4: 0x0A00_0001, port: 7946), "1")
        let findings = PeerChecks(own: own, peers: [self.outside], isWorkstation: true).findings()
        #expect(findings.allSatisfy { $0.severity == .fine })
    }

    @Test("a member that another node answers for is a problem unless it is a workstation", arguments: [true, false])
    func wrongAddressOfPeer(hasStream: Bool) {
        var peer = self.peer("beta", there: [], roundTrip: hasStream ? .milliseconds(1) : nil)
        peer.report.outwardDial = PathReport.Dial(outcome: .stranger, endpoint: peer.endpoint)
        #expect(self.bad(peer).map { $0.fix.contains("--advertise") } == [true])
        peer.isWorkstation = true
        #expect(self.bad(peer).isEmpty)
    }

    @Test("a frozen member does not answer, and its address is not blamed", arguments: [true, false])
    func frozen(isWorkstation: Bool) {
        var peer = self.peer("beta", roundTrip: nil, dial: nil)
        peer.report.outwardDial = PathReport.Dial(outcome: .inconclusive, endpoint: peer.endpoint)
        peer.isWorkstation = isWorkstation
        #expect(self.bad(peer).map(\.what) == ["does not answer over a stream"])
    }

    @Test("one failed dial is a fault of the link if a server has reached this node, but not if a workstation has")
    func oneFailedDial() {
        var other = self.peer("gamma")
        #expect(self.bad(self.outside, other).last?.what == "beta cannot open a connection to this node there")
        #expect(!self.bad(self.outside, other).contains { $0.what.contains("come from") })
        other.isWorkstation = true
        #expect(self.bad(self.outside, other).map { $0.what.contains("come from") } == [true])
    }

    @Test("a workstation's failed dial blames this node's address only if the node has confirmed that")
    func failedDialOfWorkstation() {
        var laptop = self.outside
        laptop.isWorkstation = true
        var checks = PeerChecks(own: ("alpha", Endpoint(ipv4: 0x0A00_0001, port: 7946), "1"), peers: [laptop])
        #expect(!checks.findings().contains { $0.what.contains("come from") })
        checks.advertisedFault = .elsewhere("198.51.100.1")
        #expect(checks.findings().contains { $0.what.contains("come from") })
    }

    @Test("a member that this node cannot dial has a wrong address only if it has found that itself")
    func unconfirmedAddressOfPeer() {
        var peer = self.peer("beta")
        peer.report.outwardDial = PathReport.Dial(
            outcome: .unreachable, endpoint: peer.endpoint, source: Endpoint(ipv4: 0xC633_6401, port: 40000))
        #expect(peer.wrongAddress == nil)
        peer.advertisedFault = .elsewhere("198.51.100.1")
        #expect(peer.wrongAddress == peer.advertisedFault)
    }

    @Test("a server that this node cannot dial is a problem of TCP and not of UDP, and a workstation is none")
    func outwardDial() {
        var peer = self.peer("beta", there: [])
        peer.report.outwardDial = PathReport.Dial(outcome: .unreachable, endpoint: peer.endpoint)
        let found = self.bad(peer)
        #expect(found.map(\.what) == ["this node cannot open a connection to it"])
        #expect(found.allSatisfy { $0.severity == .problem && $0.fix.hasPrefix("allow TCP port 7947 on beta") })
        peer.isWorkstation = true
        #expect(self.bad(peer).isEmpty)
    }

    @Test("UDP is not blamed where a member cannot dial this node either")
    func noAdviceOnUDP() {
        #expect(self.bad(self.peer("beta", here: [], dial: .refused)).map(\.check) == ["ports"])
    }

    @Test("an advertised port that is not the bound one is named with it")
    func otherPort() {
        let own = ("alpha", Endpoint(ipv4: 0x0A00_0001, port: 7946), "1")
        let checks = PeerChecks(own: own, peers: [self.peer("beta", here: [], dial: .refused)], boundPort: 7000)
        let found = checks.findings().filter { $0.severity != .fine }
        #expect(
            found.map(\.what) == ["alpha advertises port 7946, where no member can dial it, but listens on port 7000"])
        #expect(found.allSatisfy { $0.fix.contains("--advertise 10.0.0.1:7000") })
    }

    @Test("datagrams to an address that this node shares prove nothing")
    func sharedAddress() {
        let peer = self.peer("beta")
        let findings = PeerChecks(own: ("alpha", peer.endpoint, "1"), peers: [peer]).findings()
        #expect(!findings.contains { $0.check == "udp" || $0.check == "mtu" })
    }

    @Test("a door that is shut, and another version")
    func closedPorts() {
        let found = self.bad(self.peer("beta", dial: .unreachable), self.peer("gamma", dial: .refused, version: "2"))
        #expect(found.map(\.check) == ["ports", "ports", "versions"])
    }
}
