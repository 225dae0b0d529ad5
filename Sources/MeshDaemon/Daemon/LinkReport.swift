internal import MeshCore
internal import MeshMembership
internal import MeshRuntime
internal import MeshTransport

/// Broken links and wrong addresses as members advertise them, so that `status` shows them on every node.
///
/// A workstation, which is a member without replicas, works through the connections that it opens. That nobody can dial
/// it is no fault.
struct LinkReport {
    private struct Link: Hashable {
        /// The one whose name sorts first.
        var first: MemberDescription
        var second: MemberDescription

        var ids: Set<NodeID> { [self.first.id, self.second.id] }
        var names: String { "\(self.first.name) and \(self.second.name)" }
    }

    /// As many short ids as fit into the value of a field.
    private static let peersMax = 24

    /// Those that are alive or suspect.
    let members: [Member]
    let workstations: Set<NodeID>
    let local: NodeID
    /// This node's own findings, which it advertises only a moment later.
    let own: (links: [BrokenLink], fault: AddressFault?)

    static func field(of links: [BrokenLink]) -> Label? {
        let peers = links.prefix(Self.peersMax).map(\.peer.short)
        return peers.isEmpty ? nil : Label(AdvertisedField.unreachable, peers.joined(separator: ","))
    }

    /// Causes come before their effects.
    var warnings: [Warning] {
        self.sharedAddresses + self.addressFaults + self.blockedDatagrams + self.brokenLinks + self.soleRelays
    }

    var hasBrokenLinkBetweenServers: Bool { self.links.contains { $0.ids.isDisjoint(with: self.workstations) } }

    func fault(of id: NodeID) -> AddressFault? {
        guard id != self.local else { return self.own.fault }
        return self.members.first { $0.description.id == id }.flatMap(AddressFault.init(advertisedBy:))
    }

    // MARK: Addresses

    private var servers: [MemberDescription] {
        self.members.filter { $0.state == .alive && !self.workstations.contains($0.description.id) }.map(\.description)
    }

    private var sharing: [Endpoint: [MemberDescription]] {
        Dictionary(grouping: self.servers, by: \.endpoint).filter { $0.value.count > 1 }
    }

    var sharedAddresses: [Warning] {
        self.sharing.sorted { $0.key < $1.key }.map { endpoint, members in
            Warning(
                "\(members.map(\.name).sorted().joined(separator: " and ")) advertise the same address, \(endpoint)",
                fix: "start each with --advertise set to the address and port that lead to it", isGrave: true)
        }
    }

    private var addressFaults: [Warning] {
        self.members.map(\.description).filter { !self.workstations.contains($0.id) }.sorted { $0.name < $1.name }
            .compactMap { self.fault(of: $0.id)?.warning(about: $0.name, at: $0.endpoint) }
    }

    private func hasWrongAddress(_ member: MemberDescription) -> Bool {
        self.fault(of: member.id)?.isWrongAddress == true || self.sharing[member.endpoint] != nil
    }

    private func isUndialableWorkstation(_ id: NodeID) -> Bool {
        self.workstations.contains(id) && self.fault(of: id) != nil
    }

    private var blockedDatagrams: [Warning] {
        guard let port = self.members.first(where: { $0.description.id == self.local })?.description.endpoint.port
        else { return [] }
        return self.members.filter(\.isStreamOnly).map(\.description)
            .filter { !self.hasWrongAddress($0) && self.fault(of: $0.id) == nil }
            .map {
                Warning(
                    "UDP to \($0.name) at \($0.endpoint) is blocked while its stream works",
                    fix: "open UDP port \($0.endpoint.port) there and \(port) here")
            }
    }

    // MARK: Links

    /// Between alive members. The link to a member that is down is no fault of its own.
    private var links: Set<Link> {
        let alive = self.members.filter { $0.state == .alive }
        var links: Set<Link> = []
        for member in alive {
            let id = member.description.id
            let field =
                id == self.local
                ? Self.field(of: self.own.links) : member.capabilities.first { $0.key == AdvertisedField.unreachable }
            guard let peers = field?.value.split(separator: ",").map(String.init) else { continue }
            for peer in alive.map(\.description) where peers.contains(peer.id.short) {
                if self.isUndialableWorkstation(peer.id) || self.workstations.isSuperset(of: [id, peer.id]) {
                    continue
                }
                let ends = [member.description, peer].sorted { ($0.name, $0.id) < ($1.name, $1.id) }
                links.insert(Link(first: ends[0], second: ends[1]))
            }
        }
        return links
    }

    private var brokenLinks: [Warning] {
        self.links.sorted { $0.names < $1.names }.map { link in
            let own = self.own.links.first { link.ids == [self.local, $0.peer] }
            let relay = self.members.first { $0.description.id == own?.relay }?.description.name
            let detour = relay.map { ", and \($0) relays their traffic" } ?? ", and no member relays their traffic"
            return Warning("the link between \(link.names) is broken\(own == nil ? "" : detour)", fix: self.fix(link))
        }
    }

    private func fix(_ link: Link) -> String {
        let wrong = [link.first, link.second].filter { !self.workstations.contains($0.id) && self.hasWrongAddress($0) }
        return wrong.isEmpty
            ? "let \(link.first.endpoint) and \(link.second.endpoint) reach each other over TCP and UDP"
            : "correct the address of \(wrong.map(\.name).joined(separator: " and ")) with --advertise"
    }

    /// One for each server that is the only one with working links to both ends of a broken link between servers.
    var soleRelays: [Warning] {
        let links = self.links.filter { $0.ids.isDisjoint(with: self.workstations) }
        let broken = Set(links.map(\.ids))
        let servers = self.servers
        var carried: [MemberDescription: [Link]] = [:]
        for link in links.sorted(by: { $0.names < $1.names }) {
            let relays = servers.filter { server in
                link.ids.allSatisfy { $0 != server.id && !broken.contains([$0, server.id]) }
            }
            if relays.count == 1 { carried[relays[0], default: []].append(link) }
        }
        return carried.sorted { $0.key.name < $1.key.name }.map { relay, links in
            let pairs = links.count == 1 ? links[0].names : "\(links.count) pairs of servers, such as \(links[0].names)"
            return Warning(
                "the mesh depends on \(relay.name) to relay between \(pairs), and may stop serving if \(relay.name) fails",
                fix: self.fix(links[0]))
        }
    }
}
