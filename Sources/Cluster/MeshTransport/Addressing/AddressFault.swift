public import MeshCore

/// Why members cannot dial a node at the address that it advertises.
public enum AddressFault: Hashable, Sendable {
    /// Its connections come from this other IP address, as they do from behind NAT or from a container.
    case elsewhere(String)
    /// Another node or another program answers there.
    case taken
    /// The IP address is right, but the port lets no member in.
    case closed
    /// The IP address is right, but the node listens on this other port, to which nothing forwards.
    case otherPort(UInt16)

    /// Nil unless all dials have failed. An address that only some members cannot dial is a fault of those links.
    /// - Parameter boundPort: the port that the dialled node listens on, if that is known.
    public init?(_ dials: [PathReport.Dial], boundPort: UInt16? = nil) {
        guard dials.allSatisfy(\.outcome.isFailure) else { return nil }
        if let source = dials.compactMap(\.otherSource).min() {
            self = .elsewhere(source.address)
        } else if let boundPort, dials.contains(where: { $0.endpoint.port != boundPort }) {
            self = .otherPort(boundPort)
        } else if dials.contains(where: { $0.outcome == .stranger }) {
            self = .taken
        } else if dials.contains(where: { $0.source != nil }) {
            self = .closed
        } else {
            return nil
        }
    }

    /// Whether the fix is another address, and not a firewall rule.
    public var isWrongAddress: Bool { self != .closed }
}

extension PathReport.Dial {
    /// The source, if it is another IP address than the one that was dialled.
    ///
    /// An IPv6 source in the same subnet does not count, since machines open their connections from temporary addresses.
    public var otherSource: Endpoint? {
        guard let source = self.source, source.with(port: 0) != self.endpoint.with(port: 0) else { return nil }
        let isIPv6 = source.ipv4 == nil && self.endpoint.ipv4 == nil
        return isIPv6 && source.high == self.endpoint.high ? nil : source
    }
}
