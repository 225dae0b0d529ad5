internal import MeshCore

// A node behind NAT is alive to the others only while it holds a stream to one of them. It cannot tell beforehand who can
// be dialled, so its three neighbours may all be behind NAT too, and its probes take whole rounds to find that out.
extension Membership {
    /// A node that lacks streams dials at most so many members at a time.
    static let seekingDialsMax = 3 * Neighbours.count

    /// The open streams to members that are not accused. A stream to a host without power stays open for a while.
    var usefulStreamCount: Int {
        self.streams.count { id in self.table.find(id).map { self.table[$0].state == .alive } ?? false }
    }

    /// Dials the next candidates for a neighbour, if this node has fewer streams than neighbours.
    ///
    /// A member is dialled once per push/pull interval, since a mesh may have fewer than three that accept.
    mutating func seekStreams(besides excluded: Int, at now: Instant, into effects: inout Effects) {
        guard self.configuration.reliesOnStreams, self.usefulStreamCount < Neighbours.count else { return }
        let candidates = self.order.members.map { Int($0) }.filter { index in
            let isDue = self.details[index]?.soughtAt.map { now - $0 >= self.configuration.pushPullInterval } ?? true
            return isDue && index != excluded && self.mayAsk(index) && !self.hasStream(to: index)
        }
        let scored = candidates.map { (index: $0, score: Neighbours.score(of: self.table[$0].id, for: self.local.id)) }
        for (index, _) in scored.sorted(by: { $0.score > $1.score }).prefix(Self.seekingDialsMax) {
            self.details[index, default: MemberDetails()].soughtAt = now
            self.introduce(to: index, into: &effects)
        }
    }

    /// Dials dead members, if no stream to a living one is left. Without UDP nothing else finds a server that is back,
    /// and that server cannot dial a node behind NAT.
    mutating func dialDead(into effects: inout Effects) {
        guard self.configuration.reliesOnStreams, self.usefulStreamCount == 0 else { return }
        let candidates = self.dead.map { Int($0) }.filter { self.table[$0].state == .dead }
        for index in candidates.shuffled(using: &self.random).prefix(Self.seekingDialsMax) {
            self.introduce(to: index, into: &effects)
        }
    }

    /// Sends this node's own record, for which the driver opens a stream.
    private mutating func introduce(to index: Int, into effects: inout Effects) {
        let start = effects.bytes.count
        var writer = self.openFrame(&effects)
        writer.write(alive: 0, of: self.table)
        self.closeFrame(&writer, from: start, to: self.table[index].id, at: self.table[index].endpoint, into: &effects)
    }
}
