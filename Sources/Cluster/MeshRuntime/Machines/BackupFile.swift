internal import MeshAPI
public import MeshCore
public import MeshPlacement
public import MeshRaft

/// The start of a backup file. docs/internals/storage.md has the format.
struct BackupHeader: Sendable {
    /// All formats have one layout. They let an older program refuse a backup whose mesh it could not run.
    enum Format: UInt32 {
        /// The data may use `MeshVersion.previous`, so 0.7.0 still restores it.
        case previous = 1
        /// The data may use `MeshVersion.current`.
        case current = 2
    }

    fileprivate static let magic = Array("meshback".utf8)

    var cluster: ClusterID
    var takenAt: WallMilliseconds

    /// Every node of the original mesh.
    var members: [NodeID]
    var snapshots: [SnapshotName]
    /// One for each snapshot.
    var incarnations: [GroupIncarnation]

    func encoded(as format: Format) -> [UInt8] {
        let body = self.bytes
        var writer = WireWriter(Self.magic)
        writer.write(format.rawValue)
        writer.write(bytes: body)
        writer.write(sipHash24(body, key: (0, 0)))
        return writer.bytes
    }
}

extension BackupHeader: ReplicaCodable {
    func write(to writer: inout WireWriter) {
        writer.write(self.cluster)
        writer.write(self.takenAt)

        self.members.write(to: &writer)
        self.snapshots.write(to: &writer)
        self.incarnations.write(to: &writer)
    }

    init(from reader: inout WireReader) throws(WireError) {
        self.init(
            cluster: try reader.clusterID(), takenAt: try reader.read(), members: try reader.value(),
            snapshots: try reader.value(), incarnations: try reader.value())
    }
}

/// Sees the snapshots of a backup, one after the other.
public protocol SnapshotInspector {
    mutating func begin(_ position: LogPosition, of group: GroupID)
    mutating func read(_ chunk: [UInt8])
    /// Whether the current snapshot is complete, with the right checksum.
    var isIntact: Bool { get }
}

/// Reads a backup file, and verifies it or installs it in the empty storage of a new node.
public struct BackupFile {
    private static let blockBytesMax = 16 << 20
    /// With the first bytes of their files.
    private static let compressors: [String: [UInt8]] = [
        "gzip": [0x1F, 0x8B], "zstd": [0x28, 0xB5, 0x2F, 0xFD], "xz": [0xFD, 0x37, 0x7A, 0x58, 0x5A],
        "bzip2": [0x42, 0x5A, 0x68],
    ]

    private let source: Source
    private let header: BackupHeader

    public var cluster: ClusterID { self.header.cluster }
    public var takenAt: WallMilliseconds { self.header.takenAt }

    /// - Parameter read: returns the next bytes of the file, and fewer than it is asked for only at the end.
    public init(name: String, read: @escaping (Int) throws -> [UInt8]) throws {
        let source = Source(name: name, read: read)
        let start = try read(BackupHeader.magic.count)
        if let program = Self.compressors.first(where: { start.starts(with: $0.value) })?.key {
            throw MeshError(
                .invalidArgument, "\(name) is compressed with \(program)",
                hint: "pipe it in, with - as the file: '\(program) -dc FILE | meshnode backup --verify -', or "
                    + "'\(program) -dc FILE | meshnode restore - --data DIR'")
        }
        guard start == BackupHeader.magic else {
            throw MeshError(.invalidArgument, "\(name) is not a backup", hint: "'meshnode backup FILE' writes one")
        }
        guard BackupHeader.Format(rawValue: UInt32(try source.number(bytes: 4))) != nil else {
            throw MeshError(.invalidArgument, "\(name) has an unknown format", hint: "restore it with a newer meshnode")
        }
        let body = try source.block()
        guard try source.number(bytes: 8) == sipHash24(body, key: (0, 0)), let header = try? BackupHeader(bytes: body)
        else { throw source.damage("its header is corrupt") }
        self.source = source
        self.header = header
    }

    public func verify(with inspector: inout some SnapshotInspector) throws {
        for snapshot in self.header.snapshots {
            inspector.begin(snapshot.position, of: snapshot.group)
            while case let chunk = try self.source.block(), !chunk.isEmpty { inspector.read(chunk) }
            guard inspector.isIntact else { throw self.source.damage("the checksum of \(snapshot.group) is wrong") }
        }
        try self.source.end()
    }

    /// Makes `node` the only voter of every group, and evicts the nodes of the original mesh.
    public func install(
        on node: NodeID, in storage: some Storage & GroupStorage, paused: Bool,
        showing inspector: inout some SnapshotInspector
    ) async throws {
        _ = try await withCheckedThrowingContinuation { continuation in
            storage.recover { continuation.resume(with: $0) }
        }
        let id = ReplicaID(node: node, addedAt: 0)
        let replicas = ReplicaSet(voters: [id])
        for (snapshot, previous) in zip(self.header.snapshots, self.header.incarnations) {
            let incarnation = GroupIncarnation(
                counter: GroupIncarnation.counter(after: previous.counter, withLoss: false),
                id: UInt64.random(in: 1 ... .max))
            let group = snapshot.group
            let position = snapshot.position
            var fresh = RecoveredReplica.fresh(
                group: group, incarnation: incarnation, id: id, replicas: replicas, settings: RaftSettings())
            fresh.state = HardState(term: position.term)
            storage.perform([GroupJob(group, .create(fresh)), GroupJob(group, .snapshot(.begin(position)))]) { _ in }
            var offset: UInt64 = 0
            inspector.begin(position, of: group)
            while case let chunk = try self.source.block(), !chunk.isEmpty {
                // Waiting for the previous chunk bounds the memory.
                if offset > 0 { await storage.commit(StorageBatch()) }
                storage.perform([GroupJob(group, .snapshot(.chunk(position, offset: offset, bytes: chunk)))]) { _ in }
                offset += UInt64(chunk.count)
                inspector.read(chunk)
            }
            let finish = SnapshotEffect.finish(position, ReplicaHistory.Version(index: 0, replicas: replicas))
            guard
                case .snapshot(.installed)? = await storage.answers(to: [GroupJob(group, .snapshot(finish))]).first?
                    .result
            else { throw self.source.damage("the checksum of \(group) is wrong") }
        }
        try self.source.end()
        await Evictions(storage: storage).add(self.header.members)
        // Otherwise the node, and those that join it, would serve without definitions until the meta group has a leader.
        let meta = try await self.metaState(in: storage)
        VersionGate(storage: storage).learn(meta.entryVersion)
        var table = meta.definitions
        // The meta group's log adopts these changes from the node.
        if paused {
            _ = try table.apply([MeshMark.paused.definition(at: self.takenAt)], origin: node)
        } else {
            _ = try? table.delete(MeshMark.paused.rawValue, origin: node)
        }
        // A table that is full must not prevent the restore.
        _ = try? table.apply([MeshMark.backup.definition(at: self.takenAt)], origin: node)
        await storage.commit(GossipedDefinitions.batch(of: table.entries))
    }

    private func metaState(in storage: some GroupStorage) async throws -> MetaState {
        let reads = MetaState.resident.map { StateRead.range(prefix: $0, start: $0, limit: .max, bytesMax: .max) }
        let answers = await storage.answers(to: [GroupJob(FirstGroups.meta, .read(1, reads))])
        guard case .read(_, let lists)? = answers.first?.result else {
            throw self.source.damage("its definitions cannot be read")
        }
        var state = MetaState()
        for entry in lists.joined() { try state.learn(entry.key, entry.value) }
        return state
    }

    private struct Source {
        let name: String
        let read: (Int) throws -> [UInt8]

        func damage(_ what: String) -> MeshError {
            MeshError(.invalidArgument, "\(self.name) is damaged: \(what)", hint: "use another backup")
        }

        func end() throws { guard try self.read(1).isEmpty else { throw self.damage("bytes follow its end") } }

        func number(bytes count: Int) throws -> UInt64 { try self.bytes(count).reduce(0) { $0 << 8 | UInt64($1) } }

        /// Bytes behind a 32-bit length.
        func block() throws -> [UInt8] {
            let count = try self.number(bytes: 4)
            guard count <= BackupFile.blockBytesMax else { throw self.damage("a length is corrupt") }
            return try self.bytes(Int(count))
        }

        private func bytes(_ count: Int) throws -> [UInt8] {
            let bytes = try self.read(count)
            guard bytes.count == count else { throw self.damage("it is truncated") }
            return bytes
        }
    }
}
