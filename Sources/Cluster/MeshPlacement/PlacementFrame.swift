public import MeshCore
public import MeshRaft

/// What the leader of a partition tells the leader of the meta group.
public struct GroupReport: Hashable, Sendable {
    public var partition: Partition
    public var leader: ReplicaID
    public var replicas: ReplicaSet
    /// Learners that it would promote.
    public var caughtUp: [ReplicaID]
    public var byteCount: UInt64

    public init(
        partition: Partition, leader: ReplicaID, replicas: ReplicaSet, caughtUp: [ReplicaID], byteCount: UInt64
    ) {
        self.partition = partition
        self.leader = leader
        self.replicas = replicas
        self.caughtUp = caughtUp
        self.byteCount = byteCount
    }
}

/// What the leader of the meta group wants of the leader of a partition.
public struct PlacementOrder: Hashable, Sendable {
    public var partition: Partition
    public var voters: [NodeID]
    /// Who shall lead instead.
    public var heir: ReplicaID?

    public init(partition: Partition, voters: [NodeID], heir: ReplicaID? = nil) {
        self.partition = partition
        self.voters = voters
        self.heir = heir
    }
}

/// What a node says to one that wants to begin the groups of the mesh.
public enum FoundingAnswer: Hashable, Sendable {
    /// Nobody else gets the sender's word; it is on its disk.
    case promised
    case promisedTo(NodeID)
    /// There are groups already.
    case founded
}

/// Between the leaders of partitions and the leader of the meta group, and before there is one.
/// Nothing of it is kept: reports come again.
public enum PlacementFrame: Hashable, Sendable {
    /// All groups that the sender leads.
    case report([GroupReport])
    /// `replicas`: how many each partition shall have, where there are enough members.
    case orders([PlacementOrder], replicas: Int)
    /// The receiver of a report does not lead the meta group; this one may.
    case elsewhere(NodeID?)
    /// May the sender begin the groups of the mesh?
    case mayFound
    case foundingAnswer(FoundingAnswer)
    /// The sender leads nothing more in this life: it gives away what it leads, and will be gone in a moment.
    case stopping(boot: UInt64)
    /// The roles of the members that decline replicas, for nodes without a replica of the meta group.
    case roles([NodeID: ReplicaRole])

    public static let groupsMax = Int(UInt16.max)

    // Kind, then a u16 count and what it counts.
    public func encoded() -> [UInt8] {
        var writer = WireWriter()
        switch self {
        case .report(let reports):
            writer.write(1 as UInt8)
            writer.write(UInt16(reports.count))
            for report in reports {
                writer.write(report.partition.index)
                writer.write(report.leader)
                writer.write(report.replicas)
                writer.write(UInt8(report.caughtUp.count))
                for learner in report.caughtUp { writer.write(learner) }
                writer.write(report.byteCount)
            }
        case .orders(let orders, let replicas):
            writer.write(2 as UInt8)
            writer.write(UInt8(clamping: replicas))
            writer.write(UInt16(orders.count))
            for order in orders {
                writer.write(order.partition.index)
                writer.write(nodes: order.voters)
                writer.write((order.heir == nil ? 0 : 1) as UInt8)
                if let heir = order.heir { writer.write(heir) }
            }
        case .elsewhere(let leader):
            writer.write(3 as UInt8)
            writer.write(nodes: leader.map { [$0] } ?? [])
        case .mayFound: writer.write(4 as UInt8)
        case .foundingAnswer(let answer):
            writer.write(5 as UInt8)
            switch answer {
            case .promised: writer.write(1 as UInt8)
            case .promisedTo(let node):
                writer.write(2 as UInt8)
                writer.write(node)
            case .founded: writer.write(3 as UInt8)
            }
        case .stopping(let boot):
            writer.write(6 as UInt8)
            writer.write(boot)
        case .roles(let roles):
            writer.write(7 as UInt8)
            writer.write(UInt16(clamping: roles.count))
            for (node, role) in roles.sorted(by: { $0.key < $1.key }).prefix(Int(UInt16.max)) {
                writer.write(node)
                writer.write(role.rawValue)
            }
        }
        return writer.bytes
    }

    public init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        switch try reader.read(UInt8.self) {
        case 1:
            var reports: [GroupReport] = []
            for _ in 0..<(try reader.read(UInt16.self)) { reports.append(try reader.groupReport()) }
            self = .report(reports)
        case 2:
            let replicas = Int(try reader.read(UInt8.self))
            guard MeshSettings.replicas.contains(replicas) else { throw WireError(.invalidValue, at: 1) }
            var orders: [PlacementOrder] = []
            for _ in 0..<(try reader.read(UInt16.self)) {
                let partition = Partition(index: try reader.read())
                let voters = try reader.replicaNodes()
                orders.append(
                    PlacementOrder(
                        partition: partition, voters: voters, heir: try reader.flag() ? try reader.replicaID() : nil))
            }
            self = .orders(orders, replicas: replicas)
        case 3: self = .elsewhere(try reader.flag() ? try reader.nodeID() : nil)
        case 4: self = .mayFound
        case 5:
            switch try reader.read(UInt8.self) {
            case 1: self = .foundingAnswer(.promised)
            case 2: self = .foundingAnswer(.promisedTo(try reader.nodeID()))
            case 3: self = .foundingAnswer(.founded)
            default: throw WireError(.unknownKind, at: 1)
            }
        case 6: self = .stopping(boot: try reader.read())
        case 7: self = .roles(try reader.roles())
        default: throw WireError(.unknownKind, at: 0)
        }
        try reader.end()
    }
}

extension WireReader {
    /// In ascending order and each node once, so that the frame has one spelling.
    fileprivate mutating func roles() throws(WireError) -> [NodeID: ReplicaRole] {
        var roles: [NodeID: ReplicaRole] = [:]
        var last: NodeID?
        for _ in 0..<(try self.read(UInt16.self)) {
            let (node, number) = (try self.nodeID(), try self.read(UInt8.self))
            if let last, node <= last { throw WireError(.invalidValue, at: self.offset) }
            roles[node] = try self.role(number)
            last = node
        }
        return roles
    }

    fileprivate mutating func groupReport() throws(WireError) -> GroupReport {
        var report = GroupReport(
            partition: Partition(index: try self.read()), leader: try self.replicaID(),
            replicas: try self.replicaSet(), caughtUp: [], byteCount: 0)
        let place = self.offset
        let count = Int(try self.read(UInt8.self))
        guard count <= ReplicaSet.replicasMax else { throw WireError(.tooLong, at: place) }
        for _ in 0..<count { report.caughtUp.append(try self.replicaID()) }
        report.byteCount = try self.read()
        return report
    }
}
