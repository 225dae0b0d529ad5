internal import MeshCore
internal import NIOCore

/// The addresses of this machine that a socket on all addresses can advertise. No lookup sends a packet.
struct LocalAddresses {
    /// What the socket is bound to.
    let bound: Endpoint

    /// A machine that has only IPv6 addresses would be unreachable on 0.0.0.0. A socket on `::` serves both families.
    static func widening(_ bind: HostAndPort) -> HostAndPort {
        guard bind.host == "0.0.0.0" else { return bind }
        let useful = Self.assigned?.filter(\.isUseful) ?? []
        return !useful.isEmpty && useful.allSatisfy { $0.ipv4 == nil } ? HostAndPort(host: "::", port: bind.port) : bind
    }

    /// The local address of the default route. Nil while there is none.
    var defaultRoute: Endpoint? {
        // Documentation addresses (RFC 5737, RFC 3849), which only the default route leads to.
        self.route(to: Endpoint(ipv4: 0xC000_0201, port: 9))
            ?? self.route(to: Endpoint(high: 0x2001_0db8_0000_0000, low: 1, port: 9))
    }

    /// What a node begins with: the address of the default route, or else of any interface, or else loopback.
    var initial: Endpoint {
        let held = (Self.assigned ?? []).compactMap(self.usable).sorted()
        let preferred = held.first { $0.ipv4 != nil } ?? held.first
        return self.defaultRoute ?? preferred ?? Endpoint(ipv4: 0x7F00_0001, port: self.bound.port)
    }

    /// The local address of the route to `target`. Nil if there is no route, or if other machines cannot use the address.
    func route(to target: Endpoint) -> Endpoint? { Resolver.sourceAddress(towards: target).flatMap(self.usable) }

    /// The address with the socket's port, if other machines can use it and an interface still has it.
    func held(_ address: Endpoint) -> Endpoint? { Self.isAssigned(address) ? self.usable(address) : nil }

    /// Also true if the interfaces cannot be listed, since that is no reason to give up an address.
    static func isAssigned(_ address: Endpoint) -> Bool { Self.assigned?.contains(address.with(port: 0)) ?? true }

    func usable(_ address: Endpoint) -> Endpoint? {
        address.isUseful && (self.bound.ipv4 == nil || address.ipv4 != nil) ? address.with(port: self.bound.port) : nil
    }

    private static var assigned: [Endpoint]? {
        try? System.enumerateDevices().compactMap { $0.address.flatMap { Endpoint($0) }?.with(port: 0) }
    }
}
