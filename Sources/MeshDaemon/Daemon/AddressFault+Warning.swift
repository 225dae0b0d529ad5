internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshRuntime
internal import MeshTransport

// A node advertises the fault of its own address, so that `status` shows it on every node.
extension AddressFault {
    private static let sourcePrefix = "from "
    private static let portPrefix = "port "

    init?(advertisedBy member: Member) {
        guard let value = member.capabilities.first(where: { $0.key == AdvertisedField.addressFault })?.value else {
            return nil
        }
        switch value {
        case "taken": self = .taken
        case "closed": self = .closed
        case _ where value.hasPrefix(Self.sourcePrefix):
            self = .elsewhere(printable(String(value.dropFirst(Self.sourcePrefix.count))))
        case _ where value.hasPrefix(Self.portPrefix):
            guard let port = UInt16(value.dropFirst(Self.portPrefix.count)) else { return nil }
            self = .otherPort(port)
        default: return nil
        }
    }

    var field: Label {
        switch self {
        case .elsewhere(let source): Label(AdvertisedField.addressFault, Self.sourcePrefix + source)
        case .taken: Label(AdvertisedField.addressFault, "taken")
        case .closed: Label(AdvertisedField.addressFault, "closed")
        case .otherPort(let port): Label(AdvertisedField.addressFault, Self.portPrefix + String(port))
        }
    }

    func warning(about name: String, at endpoint: Endpoint) -> Warning {
        switch self {
        case .elsewhere(let source) where endpoint.isLoopback:
            Warning(
                "\(name) advertises the loopback address \(endpoint), which members on other machines cannot dial",
                fix: "start \(name) with --advertise set to an address that leads to it, such as \(source), and with a "
                    + "--bind that is not loopback",
                isGrave: true)
        case .elsewhere(let source):
            Warning(
                "\(name) advertises \(endpoint), where members cannot dial it, and its connections come from \(source)",
                fix: "start \(name) with --advertise set to an address that leads to it, such as \(source) with its "
                    + "published or forwarded port; a workstation behind NAT needs --no-replicas instead",
                isGrave: true)
        case .taken:
            Warning(
                "\(name) advertises \(endpoint), but another node or program answers there",
                fix: "start \(name) with --advertise set to the address and port that lead to it", isGrave: true)
        case .otherPort(let port):
            Warning(
                "\(name) advertises port \(endpoint.port), where no member can dial it, but listens on port \(port)",
                fix: "start \(name) with --advertise \(HostAndPort(host: endpoint.address, port: port)), "
                    + "or forward port \(endpoint.port) to port \(port)",
                isGrave: true)
        case .closed:
            Warning(
                "no member can dial \(name) at \(endpoint), although its connections come from that address",
                fix: "allow TCP and UDP port \(endpoint.port) to it; if another port is published or forwarded to it, "
                    + "give that one to --advertise",
                isGrave: true)
        }
    }
}
