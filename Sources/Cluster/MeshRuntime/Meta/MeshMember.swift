internal import MeshCapabilities
public import MeshCore
public import MeshMembership
public import MeshPlacement

/// A member as gossip sees it: what the leader of the meta group plans with, and leaders of partitions choose hosts by.
public struct MeshMember: Hashable, Sendable {
    public var id: NodeID
    public var name: String
    public var endpoint: Endpoint
    public var zone: String
    public var health: PlacementView.Member.Health
    /// Which life of it this is.
    public var boot: UInt64
    // What it says of itself, for placing activations.
    public var version: String
    public var labels: [Label]
    public var capabilities: [Label]
    public var roundTrip: Duration?
    /// It says that it is about to leave for good.
    public var isLeaving: Bool
    /// It says that its disk is nearly full.
    public var isFull: Bool
    /// The highest version of log entries that it understands.
    public var supports: UInt16
    /// Nil for a member that declines replicas, until the meta group's decision is known here.
    public var role: ReplicaRole? = .holder

    public init(
        id: NodeID, name: String, endpoint: Endpoint, zone: String = "", health: PlacementView.Member.Health,
        boot: UInt64 = 0, version: String = "", labels: [Label] = [], capabilities: [Label] = [],
        roundTrip: Duration? = nil, isLeaving: Bool = false, isFull: Bool = false,
        supports: UInt16 = MeshVersion.current
    ) {
        self.id = id
        self.name = name
        self.endpoint = endpoint
        self.zone = zone
        self.health = health
        self.boot = boot
        self.version = version
        self.labels = labels
        self.capabilities = capabilities
        self.roundTrip = roundTrip
        self.isLeaving = isLeaving
        self.isFull = isFull
        self.supports = supports
    }

    /// It runs with `--no-replicas`.
    public var declinesReplicas: Bool { self.labels.contains(ReplicaRole.requestTag) }
    public var isAlive: Bool { if case .alive = self.health { true } else { false } }
    public var isDead: Bool { if case .dead = self.health { true } else { false } }

    /// - Parameter isLocal: this node is no way from itself, and it does not measure that.
    func facts(isLocal: Bool) -> MemberFacts {
        MemberFacts(
            name: self.name, zone: self.zone, version: self.version, labels: self.labels,
            capabilities: self.capabilities, roundTrip: isLocal ? .zero : self.roundTrip)
    }
}

extension MeshMember {
    /// The membership's clock and the runtime's begin elsewhere.
    public init(_ member: Member, at now: Instant) {
        let since = MonotonicClock.now + .nanoseconds(-(now - member.since).nanoseconds)
        let health: PlacementView.Member.Health =
            switch member.state {
            case .alive: .alive(since: since)
            case .suspect: .suspect
            case .dead, .left: .dead(since: since)
            }
        self.init(
            id: member.description.id, name: member.description.name, endpoint: member.description.endpoint,
            zone: member.description.zone, health: health, boot: member.description.boot.epoch,
            version: member.description.version, labels: member.description.tags, capabilities: member.capabilities,
            roundTrip: member.roundTrip,
            isLeaving: member.capabilities.contains { $0.key == AdvertisedField.leaving },
            isFull: member.capabilities.contains { $0.key == AdvertisedField.full },
            supports: MeshVersion.supported(by: member.description.protocols))
    }
}
