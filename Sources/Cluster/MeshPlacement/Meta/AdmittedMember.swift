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
        id: NodeID, name: String, endpoint: Endpoint, supports: UInt16 = MeshVersion.entries,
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

public enum MeshVersion {
    /// The highest version of log entries that this program understands.
    public static let entries = Self.reliableActors
    /// Adds named definitions, prefixed definition keys, and the frames of services.
    public static let extensions: UInt16 = 2
    /// Adds keys that belong to a partition, and that any turn in it may write.
    public static let partitionKeys: UInt16 = 3
    /// Adds fields to what runs store. An older member would drop them when it writes a record again.
    public static let thirdRunFormat: UInt16 = 4
    /// Adds to what sessions and runs store of a conversation. An older member would drop or misread it.
    public static let fourthRunFormat: UInt16 = 5
    /// Adds to what runs store of tool calls and their effects, and the roles of members. An older member would drop it.
    public static let fifthRunFormat: UInt16 = 6
    /// Adds what a retry recognizes steps by, and the entries of its table. An older member could not read such a journal.
    public static let sixthRunFormat: UInt16 = 7
    /// Adds dead letters for unheard errors, counts of errors, and long replies under keys. An older member could not
    /// apply such entries.
    public static let reliableActors: UInt16 = 8

    /// The highest version of log entries that a node with these protocol versions understands.
    public static func supported(by protocols: ClosedRange<UInt8>) -> UInt16 {
        if protocols.upperBound >= ProtocolVersion.reliableActors { return Self.reliableActors }
        if protocols.upperBound >= ProtocolVersion.sixthRunFormat { return Self.sixthRunFormat }
        if protocols.upperBound >= ProtocolVersion.fifthRunFormat { return Self.fifthRunFormat }
        if protocols.upperBound >= ProtocolVersion.fourthRunFormat { return Self.fourthRunFormat }
        if protocols.upperBound >= ProtocolVersion.thirdRunFormat { return Self.thirdRunFormat }
        if protocols.upperBound >= ProtocolVersion.partitionKeys { return Self.partitionKeys }
        return protocols.upperBound >= ProtocolVersion.extensions ? Self.extensions : 1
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
