internal import MeshCore
internal import MeshRaft

/// A request to the `ReplicaService` of a member. docs/internals/protocol.md has the encoding.
enum ReplicaRequest: Sendable {
    /// Answered by a `NodeReport`.
    case report
    /// Answered by a `VoterReport`.
    case voters
    /// Adds to the evicted nodes, durably. Answered by all of them.
    case evict([NodeID])
    case recover([RecoveryOrder])
    /// Answered by a `RebuildAnswer` for the groups that the member leads.
    case rebuild([RebuildRequest], on: NodeID)
    case pause(backup: UInt64)
    /// Opens a snapshot of every group that the member leads. Answered by a `NodeReport` in which `last` is the
    /// position of the snapshot.
    case open(backup: UInt64)
    case resume(backup: UInt64)
    /// Answered by a byte that is 1 for the last chunk, and the chunk.
    case read(backup: UInt64, SnapshotName, offset: UInt64)
    /// Keeps snapshots open that would be closed as idle.
    case keep(backup: UInt64, [SnapshotName])
    case close(backup: UInt64)
}

struct SnapshotName: Sendable {
    var group: GroupID
    var position: LogPosition
}

/// A value in a `ReplicaRequest`, in its answer, or in a backup's header.
protocol ReplicaCodable {
    func write(to writer: inout WireWriter)
    init(from reader: inout WireReader) throws(WireError)
}

extension ReplicaCodable {
    var bytes: [UInt8] {
        var writer = WireWriter()
        self.write(to: &writer)
        return writer.bytes
    }

    init(bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        try self.init(from: &reader)
        try reader.end()
    }
}

extension WireReader {
    mutating func value<Value: ReplicaCodable>() throws(WireError) -> Value { try Value(from: &self) }

    fileprivate mutating func option<Value: RawRepresentable<UInt8>>() throws(WireError) -> Value {
        guard let value = Value(rawValue: try self.read()) else { throw WireError(.unknownKind, at: self.offset - 1) }
        return value
    }
}

extension Array: ReplicaCodable where Element: ReplicaCodable {
    func write(to writer: inout WireWriter) {
        writer.write(UInt32(self.count))
        for element in self { element.write(to: &writer) }
    }

    init(from reader: inout WireReader) throws(WireError) {
        self = []
        for _ in 0..<(try reader.read(UInt32.self)) { self.append(try reader.value()) }
    }
}

extension NodeID: ReplicaCodable {
    func write(to writer: inout WireWriter) { writer.write(self) }
    init(from reader: inout WireReader) throws(WireError) { self = try reader.nodeID() }
}

extension GroupIncarnation: ReplicaCodable {
    func write(to writer: inout WireWriter) {
        writer.write(self.counter)
        writer.write(self.id)
    }

    init(from reader: inout WireReader) throws(WireError) {
        self.init(counter: try reader.read(), id: try reader.read())
    }
}

extension LogPosition: ReplicaCodable {
    func write(to writer: inout WireWriter) {
        writer.write(self.index)
        writer.write(self.term)
    }

    init(from reader: inout WireReader) throws(WireError) {
        self.init(index: try reader.read(), term: try reader.read())
    }
}

extension SnapshotName: ReplicaCodable {
    func write(to writer: inout WireWriter) {
        writer.write(self.group.number)
        self.position.write(to: &writer)
    }

    init(from reader: inout WireReader) throws(WireError) {
        self.init(group: GroupID(try reader.read()), position: try reader.value())
    }
}

extension ReplicaReport: ReplicaCodable {
    func write(to writer: inout WireWriter) {
        writer.write(self.group.number)
        writer.write(self.condition.rawValue)
        writer.write(self.id)
        self.incarnation.write(to: &writer)
        writer.write(self.term)
        self.last.write(to: &writer)
        writer.write(self.replicas)
        writer.write(UInt8(self.isLeader ? 1 : 0))
        writer.write(UInt8(self.hasLease ? 1 : 0))
    }

    init(from reader: inout WireReader) throws(WireError) {
        self.init(
            group: GroupID(try reader.read()), condition: try reader.option(), id: try reader.replicaID(),
            incarnation: try reader.value(), term: try reader.read(), last: try reader.value(),
            replicas: try reader.replicaSet(), isLeader: try reader.read(UInt8.self) == 1,
            hasLease: try reader.read(UInt8.self) == 1)
    }
}

extension NodeReport.Member: ReplicaCodable {
    func write(to writer: inout WireWriter) {
        writer.write(self.id)
        writer.write(shortText: self.name)
        writer.write(UInt8(self.isLeaving ? 1 : 0) | UInt8(self.isWithoutReplicas ? 2 : 0))
    }

    init(from reader: inout WireReader) throws(WireError) {
        let (id, name, flags) = (try reader.nodeID(), try reader.shortText(), try reader.read(UInt8.self))
        self.init(id: id, name: name, isLeaving: flags & 1 != 0, isWithoutReplicas: flags & 2 != 0)
    }
}

extension NodeReport: ReplicaCodable {
    func write(to writer: inout WireWriter) {
        self.replicas.write(to: &writer)
        self.members.write(to: &writer)
        self.evicted.write(to: &writer)
    }

    init(from reader: inout WireReader) throws(WireError) {
        self.init(replicas: try reader.value(), members: try reader.value(), evicted: try reader.value())
    }
}

extension RecoveryOrder: ReplicaCodable {
    func write(to writer: inout WireWriter) {
        writer.write(self.group.number)
        writer.write(self.action.rawValue)
        self.incarnation.write(to: &writer)
    }

    init(from reader: inout WireReader) throws(WireError) {
        self.init(group: GroupID(try reader.read()), action: try reader.option(), incarnation: try reader.value())
    }
}

extension RebuildRequest: ReplicaCodable {
    func write(to writer: inout WireWriter) {
        writer.write(self.group.number)
        writer.write(self.fence)
    }

    init(from reader: inout WireReader) throws(WireError) {
        self.init(group: GroupID(try reader.read()), fence: try reader.read())
    }
}

extension RebuildAnswer: ReplicaCodable {
    func write(to writer: inout WireWriter) {
        writer.write(self.group.number)
        writer.write(self.fence)
        self.incarnation.write(to: &writer)
        writer.write(self.term)
        writer.write(UInt8(self.isRemoved ? 1 : 0))
    }

    init(from reader: inout WireReader) throws(WireError) {
        self.init(
            group: GroupID(try reader.read()), fence: try reader.read(), incarnation: try reader.value(),
            term: try reader.read(), isRemoved: try reader.read(UInt8.self) == 1)
    }
}

extension ReplicaRequest: ReplicaCodable {
    func write(to writer: inout WireWriter) {
        func begin(_ kind: UInt8, _ backup: UInt64? = nil) {
            writer.write(kind)
            if let backup { writer.write(backup) }
        }
        switch self {
        case .report: begin(1)
        case .voters: begin(20)
        case .evict(let nodes):
            begin(2)
            nodes.write(to: &writer)
        case .recover(let orders):
            begin(3)
            orders.write(to: &writer)
        case .rebuild(let requests, let node):
            begin(4)
            requests.write(to: &writer)
            writer.write(node)
        case .pause(let backup): begin(5, backup)
        case .open(let backup): begin(6, backup)
        case .resume(let backup): begin(7, backup)
        case .read(let backup, let snapshot, let offset):
            begin(8, backup)
            snapshot.write(to: &writer)
            writer.write(offset)
        case .keep(let backup, let snapshots):
            begin(9, backup)
            snapshots.write(to: &writer)
        case .close(let backup): begin(10, backup)
        }
    }

    init(from reader: inout WireReader) throws(WireError) {
        switch try reader.read(UInt8.self) {
        case 1: self = .report
        case 20: self = .voters
        case 2: self = .evict(try reader.value())
        case 3: self = .recover(try reader.value())
        case 4: self = .rebuild(try reader.value(), on: try reader.nodeID())
        case 5: self = .pause(backup: try reader.read())
        case 6: self = .open(backup: try reader.read())
        case 7: self = .resume(backup: try reader.read())
        case 8: self = .read(backup: try reader.read(), try reader.value(), offset: try reader.read())
        case 9: self = .keep(backup: try reader.read(), try reader.value())
        case 10: self = .close(backup: try reader.read())
        default: throw WireError(.unknownKind, at: 0)
        }
    }
}
