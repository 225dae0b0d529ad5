public import MeshCore

/// A member as the meta group knows it: by its NodeID, and never by what gossip says.
public struct AdmittedMember: Hashable, Sendable {
    public enum Standing: Hashable, Sendable {
        case active
        /// It is to give away what it has.
        case draining(reason: String)
        /// It goes, or has gone, by its own word: whatever it still has is given away, and nothing waits for it. When it
        /// comes back it is active again.
        case leaving
        /// It will not return, and nothing of it counts any more. Kept, so that it is not let in again by mistake.
        case evicted(reason: String)
    }

    public static let textBytesMax = 255
    public static let countMax = 65_536

    public var id: NodeID
    /// Hints: gossip may know better.
    public var name: String
    public var endpoint: Endpoint
    /// The highest version of log entries that it understands.
    public var supports: UInt16
    public var standing: Standing
    /// Since when `standing` holds, by the clock of whoever proposed it.
    public var since: WallMilliseconds
    public var role = ReplicaRole.holder

    public init(
        id: NodeID, name: String, endpoint: Endpoint, supports: UInt16 = MeshVersion.current,
        standing: Standing = .active,
        since: WallMilliseconds = 0
    ) {
        self.id = id
        self.name = name
        self.endpoint = endpoint
        self.supports = supports
        self.standing = standing
        self.since = since
    }

    public var isEvicted: Bool { if case .evicted = self.standing { true } else { false } }
    public var isLeaving: Bool { self.standing == .leaving }
    /// Gets nothing new, and gives away what others can take.
    public var isDraining: Bool { if case .draining = self.standing { true } else { self.isLeaving } }
    var mayHoldReplicas: Bool { !self.isEvicted && self.role != .withoutReplicas }
    /// It may be given replicas, and a vote in the meta group.
    public var takesReplicas: Bool { self.standing == .active && self.role == .holder }
}

/// Since 1970, for people to read. It decides nothing.
public typealias WallMilliseconds = UInt64

/// The version of log entries and stored records. The meta group's log begins at 1, and raises it for good.
public enum MeshVersion {
    /// The formats of 0.7.0. A node writes them from its start, since it has no stream to a node that cannot read them.
    public static let previous: UInt16 = 8
    /// Adds the formats of this release, which wait for `MeshFeature.currentFormats`.
    public static let current: UInt16 = 9

    /// The highest version that a member with these protocols understands. Gossip lists no member below `previous`.
    public static func supported(by protocols: ClosedRange<UInt8>) -> UInt16 {
        protocols.upperBound >= ProtocolVersion.current ? Self.current : Self.previous
    }
}

/// What the mesh as a whole was told.
public struct MeshSettings: Hashable, Sendable {
    public static let replicas = [1, 3, 5]
    public static let replaceAfter: ClosedRange<Duration> = .seconds(1) ... .seconds(7 * 24 * 3600)

    /// Voters of each partition.
    public var replicas = 3
    /// A member that is dead for so long is replaced.
    public var replaceAfter: Duration = .seconds(300)

    public init() {}
}

/// Where one partition shall be, and how that came.
public struct PlacedPartition: Hashable, Sendable {
    public struct Move: Hashable, Sendable {
        public var at: WallMilliseconds
        public var reason: PlacementChange.Reason
        public var from: [NodeID]
        public var to: [NodeID]

        public init(at time: WallMilliseconds, reason: PlacementChange.Reason, from: [NodeID], to: [NodeID]) {
            self.at = time
            self.reason = reason
            self.from = from
            self.to = to
        }
    }

    public static let movesMax = 8

    /// In ascending order.
    public private(set) var replicas: [NodeID]
    /// The last ones, oldest first.
    public private(set) var moves: [Move]

    public init(replicas: [NodeID], moves: [Move] = []) {
        self.replicas = replicas
        self.moves = moves
    }

    mutating func move(to replicas: [NodeID], _ reason: PlacementChange.Reason, at time: WallMilliseconds) {
        if self.moves.count == Self.movesMax { self.moves.removeFirst() }
        self.moves.append(Move(at: time, reason: reason, from: self.replicas, to: replicas))
        self.replicas = replicas
    }
}

/// Something that was done to the mesh, kept so that `why` has an answer later.
public struct MetaEvent: Hashable, Sendable {
    public enum Kind: UInt8, Sendable, CaseIterable {
        case founded = 1
        case admitted, evicted, draining, drainCancelled
        case defined, deleted
        case set, versionRaised
        case leaving
    }

    public static let keptMax = 1024
    public static let textBytesMax = 512

    public var at: WallMilliseconds
    public var kind: Kind
    /// The member it was about.
    public var node: NodeID?
    /// The reason, or the name and the version; at most `textBytesMax` bytes.
    public var text: String
}
