public import MeshCore

/// The nodes that follow the actors of one partition. Its leader keeps them in memory, for one term.
///
/// A node registers before it reads, so it gets news of every event that its read has not seen.
public struct EventRegistrations: Sendable {
    private struct Entry: Sendable {
        var nodes: [(id: NodeID, until: Instant)] = []
        /// The furthest position that was read or announced. Nil until the first read has ended.
        var latest: EventPosition?
    }

    /// A registration ends unless it is renewed within this time.
    public static let lease = Duration.seconds(30)

    private var entries: [ActorPath: Entry] = [:]

    public init() {}

    public var isEmpty: Bool { self.entries.isEmpty }

    public mutating func register(_ node: NodeID, for path: ActorPath, at now: Instant) {
        self.entries[path, default: Entry()].nodes.removeAll { $0.id == node }
        self.entries[path]?.nodes.append((node, now + Self.lease))
    }

    /// Notes that the actor has reached the position, and returns the nodes that follow it.
    @discardableResult
    public mutating func advance(_ path: ActorPath, to position: EventPosition) -> [NodeID] {
        guard let entry = self.entries[path] else { return [] }
        if entry.latest.map({ ($0.place, $0.number) < (position.place, position.number) }) ?? true {
            self.entries[path]?.latest = position
        }
        return entry.nodes.map(\.id)
    }

    /// Ends the registrations for an actor whose life has ended, and returns their nodes.
    public mutating func remove(_ path: ActorPath) -> [NodeID] {
        self.entries.removeValue(forKey: path)?.nodes.map(\.id) ?? []
    }

    /// Extends a registration. The answer lets the node notice that it has lost news.
    public mutating func renew(_ node: NodeID, for path: ActorPath, at now: Instant) -> EventNews {
        guard let entry = self.entries[path], let latest = entry.latest, entry.nodes.contains(where: { $0.id == node })
        else { return .unregistered }
        self.register(node, for: path, at: now)
        return .batch(EventBatch(end: latest))
    }

    public mutating func expire(at now: Instant) {
        self.entries = self.entries.compactMapValues { entry in
            let nodes = entry.nodes.filter { $0.until > now }
            return nodes.isEmpty ? nil : Entry(nodes: nodes, latest: entry.latest)
        }
    }
}
