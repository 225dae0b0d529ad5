internal import MeshCore

/// Decides which members this node cannot reach directly, and which member relays to each of them.
///
/// A link is broken if its peer stays silent while it answers through a third member. A peer that is merely slow or dead
/// is silent both ways. Time is counted in ticks, so a pause of this node is not taken for silence.
struct LinkMonitor: Sendable {
    enum Effect: Hashable, Sendable {
        /// Ping the member over its stream, or dial it.
        case ping(NodeID)
        case pingThrough(NodeID, relay: NodeID)
        /// Ping the member through a few others.
        case seekRelay(NodeID, isOverdue: Bool)
        /// From now on, frames for the member go through this relay, or directly.
        case route(NodeID, relay: NodeID?)
    }

    private struct Link {
        /// Ticks without a direct answer.
        var silence = 0
        /// A member through which the peer has answered. The direct answer has until the next tick.
        var candidate: NodeID?
        var relay: NodeID?
        /// Ticks without an answer through `relay`.
        var relaySilence = 0
        /// Ticks for which the peer is not dialed.
        var hold = 0
    }

    private static let seekAfter = 2
    private static let overdueAfter = 5
    /// A link without any relay is reported after so many ticks. By then gossip suspects a member that is down.
    static let reportAfter = 10
    /// A link that breaks again within so many ticks is left alone for as long, since each switch fails requests.
    static let holdTicks = 30

    /// Only those whose peer owes an answer.
    private var links: [NodeID: Link] = [:]
    /// Ticks since a relayed link has recovered.
    private var recovered: [NodeID: Int] = [:]

    /// Ordered by the peer's id.
    var broken: [BrokenLink] {
        self.links.filter { $0.value.relay != nil || $0.value.silence >= Self.reportAfter }
            .map { BrokenLink(peer: $0.key, relay: $0.value.relay) }.sorted { $0.peer < $1.peer }
    }

    func relay(to node: NodeID) -> NodeID? { self.links[node]?.relay }
    func isSilent(_ node: NodeID) -> Bool { self.links[node] != nil }
    func mayDial(_ node: NodeID) -> Bool { self.links[node]?.hold ?? 0 == 0 }

    /// Something was sent to the member, or a dial was begun, and nothing has come back.
    mutating func awaits(_ node: NodeID) { if self.links[node] == nil { self.links[node] = Link() } }

    /// The member has answered directly.
    mutating func heard(_ node: NodeID) -> [Effect] {
        guard self.links.removeValue(forKey: node)?.relay != nil else { return [] }
        self.recovered[node] = 0
        return [.route(node, relay: nil)]
    }

    /// The member has answered a ping through `relay`.
    mutating func heard(_ node: NodeID, through relay: NodeID) {
        guard var link = self.links[node] else { return }
        if link.relay == relay {
            link.relaySilence = 0
            link.candidate = nil
        } else if link.relay == nil || link.relaySilence > Self.seekAfter {
            link.candidate = link.candidate ?? relay
        }
        self.links[node] = link
    }

    /// Also called when the member itself sends through `relay`: it has found the link broken first.
    mutating func use(_ relay: NodeID, for node: NodeID) -> [Effect] {
        let silence = self.links[node]?.silence ?? 0
        self.links[node] = Link(silence: silence, relay: relay, hold: self.recovered[node] == nil ? 0 : Self.holdTicks)
        return [.route(node, relay: relay)]
    }

    /// - Parameter isLive: whether gossip holds a member for alive or suspect.
    mutating func tick(isLive: (NodeID) -> Bool) -> [Effect] {
        self.recovered = self.recovered.mapValues { $0 + 1 }.filter { $0.value < Self.holdTicks }
        var effects: [Effect] = []
        for (node, link) in self.links.sorted(by: { $0.key < $1.key }) {
            if !isLive(node) {
                self.links[node] = nil
                if link.relay != nil { effects.append(.route(node, relay: nil)) }
            } else if let candidate = link.candidate {
                effects += self.use(candidate, for: node)
            } else {
                self.links[node] = Self.probing(link, to: node, into: &effects)
            }
        }
        return effects
    }

    private static func probing(_ link: Link, to node: NodeID, into effects: inout [Effect]) -> Link {
        var link = link
        link.silence += 1
        link.hold = max(0, link.hold - 1)
        if link.relay != nil, link.relaySilence >= Self.overdueAfter {
            link = Link(silence: max(link.silence, Self.reportAfter))
            effects.append(.route(node, relay: nil))
        }
        if link.hold == 0 { effects.append(.ping(node)) }
        if let relay = link.relay {
            link.relaySilence += 1
            effects.append(.pingThrough(node, relay: relay))
        }
        if link.relay == nil ? link.silence >= Self.seekAfter : link.relaySilence > Self.seekAfter {
            effects.append(.seekRelay(node, isOverdue: link.silence >= Self.overdueAfter))
        }
        return link
    }
}
