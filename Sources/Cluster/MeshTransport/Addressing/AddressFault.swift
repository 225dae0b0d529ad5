internal import MeshCore

/// Why members cannot dial a node at the address that it advertises.
public enum AddressFault: Hashable, Sendable {
    /// Its connections come from this other IP address, as they do from behind NAT or from a container.
    case elsewhere(String)
    /// Another node or another program answers there.
    case taken
    /// The IP address is right, but the port lets no member in.
    case closed

    /// Nil if the dials show no fault of the node. A port that is closed to only some members is a fault of those links.
    public init?(_ dials: [PathReport.Dial]) {
        let failed = dials.filter { $0.outcome != .reached }
        if let source = failed.compactMap(\.otherSource).min() {
            self = .elsewhere(source.address)
        } else if failed.contains(where: { $0.outcome == .stranger }) {
            self = .taken
        } else if failed.count == dials.count, failed.contains(where: { $0.source != nil }) {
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
    fileprivate var otherSource: Endpoint? {
        self.source.flatMap { $0.with(port: 0) == self.endpoint.with(port: 0) ? nil : $0 }
    }
}
