internal import MeshCore

/// The routers in front of the workstations. None lets a connection in, and each treats datagrams in one of three ways.
struct HomeRouters: Sendable {
    private enum Kind: Int {
        /// The workstation advertises a private address. Its datagrams leave from another port, where answers pass.
        case translating
        /// The advertised address is right, and datagrams pass from hosts to which the workstation has just sent one.
        case filtering
        case blockingDatagrams
    }

    private struct Flow: Hashable {
        var workstation: Int
        var peer: Int
    }

    /// Shorter than in real routers, so that mappings also expire in a small mesh.
    private static let mappingLifetime = Duration.seconds(5)
    private static let translatedPort: UInt16 = 40_000

    private let hosts: Int
    private let workstations: Range<Int>
    private var mappings: [Flow: VirtualTime] = [:]

    init(_ scenario: Scenario) {
        self.hosts = scenario.members
        self.workstations = scenario.members - scenario.workstations..<scenario.members
    }

    func hides(_ host: Int) -> Bool { self.workstations.contains(host) }

    private func kind(of host: Int) -> Kind? { self.hides(host) ? Kind(rawValue: host % 3) : nil }

    private static func endpoint(_ address: Endpoint, port: UInt16) -> Endpoint {
        Endpoint(high: address.high, low: address.low, port: port)
    }

    /// Where the datagrams of a host seem to come from.
    func source(of host: Int) -> Endpoint {
        let own = Host.endpoint(of: host)
        return self.kind(of: host) == .translating ? Self.endpoint(own, port: Self.translatedPort) : own
    }

    /// The host that a datagram reaches, unless a router drops it.
    mutating func route(from host: Int, to endpoint: Endpoint, at now: VirtualTime) -> Int? {
        guard self.kind(of: host) != .blockingDatagrams,
            let target = Host.index(of: Self.endpoint(endpoint, port: Host.endpoint(of: 0).port), count: self.hosts),
            endpoint == self.source(of: target)
        else { return nil }
        if self.hides(host) { self.mappings[Flow(workstation: host, peer: target)] = now }
        guard self.hides(target) else { return target }
        guard let used = self.mappings[Flow(workstation: target, peer: host)] else { return nil }
        return now - used < Self.mappingLifetime ? target : nil
    }
}
