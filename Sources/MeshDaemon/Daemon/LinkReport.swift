internal import MeshCore
internal import MeshMembership
internal import MeshRuntime
internal import MeshTransport

/// Broken links as members advertise them, so that `status` shows them on every node.
enum LinkReport {
    /// As many short ids as fit into the value of a field.
    private static let peersMax = 24

    static func field(of links: [BrokenLink]) -> Label? {
        let peers = links.prefix(Self.peersMax).map(\.peer.short)
        return peers.isEmpty ? nil : Label(AdvertisedField.unreachable, peers.joined(separator: ","))
    }

    /// One for each pair of alive members. The link to a member that is down is no fault of its own.
    static func warnings(among members: [Member], local: NodeID, own: [BrokenLink]) -> [Warning] {
        let alive = members.filter { $0.state == .alive }
        var pairs: [Set<NodeID>: Warning] = [:]
        for member in alive {
            let id = member.description.id
            let field =
                id == local ? Self.field(of: own) : member.capabilities.first { $0.key == AdvertisedField.unreachable }
            guard let peers = field?.value.split(separator: ",").map(String.init) else { continue }
            for peer in alive.map(\.description) where peers.contains(peer.id.short) {
                let ends = [member.description, peer].sorted { $0.name < $1.name }
                let link = own.first { Set([local, $0.peer]) == [id, peer.id] }
                let relay = alive.first { $0.description.id == link?.relay }?.description.name
                let detour = relay.map { ", and \($0) relays their traffic" } ?? ", and no member relays their traffic"
                pairs[[id, peer.id]] = Warning(
                    "the link between \(ends[0].name) and \(ends[1].name) is broken\(link == nil ? "" : detour)",
                    fix: "let \(ends[0].endpoint) and \(ends[1].endpoint) reach each other over TCP and UDP")
            }
        }
        return pairs.values.sorted { $0.text < $1.text }
    }
}
