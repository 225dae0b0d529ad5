internal import MeshCore
internal import MeshPlacement
internal import MeshRuntime

/// What one node believes of the members. It stands in for SWIM, which has a simulation of its own, and errs as that does: it is
/// late, and calls those dead who are only cut off or stopped.
struct GossipView {
    private static let suspicion = Duration.seconds(3)

    private(set) var members: [MeshMember] = []
    /// At the same places.
    private var heardAt: [Instant] = []

    /// These answer now. Returns whether that changes any belief.
    mutating func hear(_ heard: [MeshMember], at now: Instant) -> Bool {
        let before = self.members
        for var member in heard {
            member.health = .alive(since: now)
            guard let place = self.members.firstIndex(where: { $0.id == member.id }) else {
                self.members.append(member)
                self.heardAt.append(now)
                continue
            }
            self.heardAt[place] = now
            if !self.members[place].isAlive || self.members[place].boot != member.boot { self.members[place] = member }
        }
        for (place, heardAt) in self.heardAt.enumerated() where heardAt < now && !self.members[place].isDead {
            self.members[place].health = now < heardAt + Self.suspicion ? .suspect : .dead(since: now)
        }
        return self.members != before
    }
}
