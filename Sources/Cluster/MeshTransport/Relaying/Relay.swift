internal import Logging
internal import MeshCore
internal import Metrics

/// Carries frames around broken links: this node's own through another member, and those of others through this node.
/// It drives the `LinkMonitor`, on the streams' loop.
///
/// The layer above sees a change of route, and any frame that a relay drops, as a broken stream.
final class Relay {
    private static let candidatesMax = 3

    private unowned let streams: Streams
    private let directory: Directory
    private let handler: any PeerHandler
    private let admission: any Admission
    private let logger: Logger
    private let relayed = Counter(label: "meshnode_frames_relayed_total")
    private(set) var links = LinkMonitor()
    /// For each member, those with which it has exchanged frames through this node.
    private var partners: [NodeID: Set<NodeID>] = [:]
    private var lastTick = Instant.now()

    init(_ streams: Streams, directory: Directory, handler: any PeerHandler, admission: any Admission, logger: Logger) {
        self.streams = streams
        self.directory = directory
        self.handler = handler
        self.admission = admission
        self.logger = logger
    }

    // MARK: This node's links

    func tick(at now: Instant) {
        for (node, connection) in self.streams.open {
            if connection.lastReceived > self.lastTick {
                self.heard(node)
            } else if connection.lastUsed > connection.lastReceived {
                self.links.awaits(node)
            }
        }
        self.lastTick = now
        self.perform(self.links.tick { self.directory.reachable($0) != nil })
        self.publish()
    }

    func dialing(_ node: NodeID) { self.links.awaits(node) }

    func heard(_ node: NodeID) { self.perform(self.links.heard(node)) }

    /// The stream to `node` has ended, with whatever it was relaying.
    func ended(_ node: NodeID) {
        for link in self.links.broken where link.relay == node { self.handler.disconnected(link.peer) }
        for partner in self.partners.removeValue(forKey: node) ?? [] { self.reportLoss(of: node, to: partner) }
    }

    private func perform(_ effects: [LinkMonitor.Effect]) {
        for effect in effects {
            switch effect {
            case .ping(let node): self.streams.ping(node)
            case .pingThrough(let node, let relay): self.send(RelayFrame(peer: node, content: .ping), to: relay)
            case .seekRelay(let node, let isOverdue): self.seekRelay(to: node, isOverdue: isOverdue)
            case .route(let node, let relay):
                self.directory.route(node, through: relay)
                if relay != nil { self.streams.abandon(node) }
                self.handler.disconnected(node)
            }
        }
    }

    /// Members with an open stream come first, so that a death does not make every node dial others.
    private func seekRelay(to node: NodeID, isOverdue: Bool) {
        let local = self.streams.context.identity.id
        let others = self.directory.placeable.filter { $0 != node && $0 != local && !self.links.isSilent($0) }
            .shuffled()
        for relay in others.filter({ self.streams.open[$0] != nil }).prefix(Self.candidatesMax) {
            self.send(RelayFrame(peer: node, content: .ping), to: relay)
        }
        if isOverdue, let other = others.first(where: { self.streams.open[$0] == nil }) { self.streams.ping(other) }
    }

    private func publish() {
        let before = self.directory.brokenLinks
        let broken = self.links.broken
        guard before != broken else { return }
        self.directory.brokenLinks = broken
        let name = { (node: NodeID) in self.directory.name(of: node) ?? node.short }
        for link in broken where !before.contains(link) {
            self.logger.warning(
                "the link to a member is broken",
                metadata: [
                    "member": "\(name(link.peer))", "relay": "\(link.relay.map(name) ?? "none")",
                    "hint": "check the firewalls and routes between the two machines",
                ])
        }
        for link in before where !self.links.isSilent(link.peer) && self.streams.open[link.peer] != nil {
            self.logger.notice("the link to a member works again", metadata: ["member": "\(name(link.peer))"])
        }
    }

    // MARK: Frames

    /// Returns a frame that is meant for this node, with its origin.
    func received(_ frame: RelayFrame, from sender: NodeID, boot: Boot) -> (frame: PeerFrame, origin: NodeID)? {
        guard frame.peer != sender, self.directory.reachable(frame.peer) != nil else { return nil }
        guard let originBoot = frame.boot else {
            self.forward(frame.content, from: sender, boot: boot, to: frame.peer)
            return nil
        }
        let origin = frame.peer
        if frame.content == .lost {
            if self.links.relay(to: origin) != nil { self.handler.disconnected(origin) }
            return nil
        }
        // A member that this node would refuse must not get in through another.
        guard self.admission.admits(origin, boot: originBoot) else { return nil }
        switch frame.content {
        case .frame(let carried): return self.accepts(from: origin, through: sender) ? (carried, origin) : nil
        case .ping: self.send(RelayFrame(peer: origin, content: .pong), to: sender)
        case .pong:
            self.links.heard(origin, through: sender)
            // A member that has just restarted is not waiting for a relay, only for the next dial.
            if self.links.relay(to: origin) == nil { self.streams.dialNow(origin) }
        case .lost: break
        }
        return nil
    }

    /// A frame that was still on its way when the direct link recovered would arrive out of order, so it is dropped.
    private func accepts(from origin: NodeID, through relay: NodeID) -> Bool {
        guard self.links.relay(to: origin) == nil else { return true }
        if let direct = self.streams.open[origin], .now() - direct.lastReceived < .seconds(1) {
            self.send(RelayFrame(peer: origin, content: .lost), to: relay)
            return false
        }
        self.perform(self.links.use(relay, for: origin))
        return true
    }

    /// Only over a direct stream, so a frame never takes more than two hops.
    private func forward(_ content: RelayFrame.Content, from origin: NodeID, boot: Boot, to target: NodeID) {
        if self.streams.open[target] == nil { self.streams.ping(target) }
        let isSent = self.send(RelayFrame(peer: origin, boot: boot, content: content), to: target)
        guard case .frame = content else { return }
        guard isSent else {
            self.reportLoss(of: target, to: origin)
            return self.reportLoss(of: origin, to: target)
        }
        self.relayed.increment()
        self.partners[origin, default: []].insert(target)
        self.partners[target, default: []].insert(origin)
    }

    /// The receiver does not look at the boot of this report.
    private func reportLoss(of peer: NodeID, to node: NodeID) {
        self.send(RelayFrame(peer: peer, boot: self.streams.context.hello.boot, content: .lost), to: node)
    }

    /// Sends only over a stream that is open. Returns whether the frame was queued.
    @discardableResult
    private func send(_ frame: RelayFrame, to node: NodeID) -> Bool {
        self.streams.open[node] != nil && self.streams.send(frame.encoded, to: node)
    }
}
