package import MeshAPI
package import MeshCore
internal import MeshJournal
internal import MeshMailboxes
internal import MeshRaft
internal import MeshRunActors
internal import MeshStore

/// One round of adding up what is stored, by its kind and its owner. It reads neither journals nor conversations.
package struct DiskScan: PartitionQuery {
    package enum Kind: String, Codable, CaseIterable, Sendable {
        case runs, sessions, memory, documents
        /// Keys, artifacts, shared files and bases.
        case state
        /// The state of actors, and the rows of their tables.
        case actors, rows
    }

    package struct Owner: Codable, Hashable, Sendable {
        package var kind: Kind
        /// An agent, a RAG pipeline or a type of actors.
        package var name: String?
        package var namespace: String?
    }

    package struct Sum: Codable, Sendable {
        /// The number of runs, sessions, entries, keys, actors or rows.
        package var count = 0
        package var bytes = 0
    }

    package struct Round: Codable, Sendable {
        package var sums: [Owner: Sum] = [:]
        /// The runs and sessions whose size is not known.
        package var unmeasured = 0
        /// Where each partition that has more goes on.
        package var cursors: [UInt16: [UInt8]] = [:]
    }

    /// What is needed of the record of a memory's log.
    private struct Log: Decodable { var log: SegmentedLog }

    package static let serviceName = "disk-scan"
    private static let readMax = (count: 512, bytes: 256 << 10)
    private static let (runs, sessions) = (
        PartitionKeys.shared(IndexPrefix.run.utf8), PartitionKeys.shared(IndexPrefix.session.utf8)
    )
    /// In ascending order.
    private static let prefixes =
        [Self.runs, Self.sessions]
        + [SystemPath.bases, .memory, .range].map {
            [PartitionKeys.Kind.value.rawValue] + "/meshnode/\($0.rawValue)/".utf8
        }

    /// Nil in the first round.
    private var cursors: [UInt16: [UInt8]]?

    /// It counts the kinds `actors` and `rows`, and no other. It waits for the version gate.
    private var isOfActors: Bool?

    package init(after round: Round?, ofActors: Bool) {
        self.cursors = round?.cursors
        self.isOfActors = ofActors
    }

    package var partitions: Set<UInt16>? { self.cursors.map { Set($0.keys) } }

    package func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> Round {
        var round = Round()
        let cursor = self.cursors?[partition.index] ?? []
        if self.isOfActors == true { return try await self.readActors(after: cursor, in: partition, of: mesh) }
        for prefix in Self.prefixes where cursor.starts(with: prefix) || cursor.lexicographicallyPrecedes(prefix) {
            let read = StateRead.range(
                prefix: prefix, start: cursor.starts(with: prefix) ? cursor : prefix, limit: Self.readMax.count,
                bytesMax: Self.readMax.bytes)
            let entries = Array(try await mesh.stored([read], in: partition).joined())
            for entry in entries { try await self.count(entry, in: &round, partition, mesh) }
            let bytes = entries.reduce(0) { $0 + $1.key.count + $1.value.count }
            guard entries.count == Self.readMax.count || bytes >= Self.readMax.bytes, let last = entries.last else {
                continue
            }
            round.cursors[partition.index] = last.key + [0]
            break
        }
        return round
    }

    private func count(
        _ entry: StorageEntry, in round: inout Round, _ partition: Partition, _ mesh: any PartitionedMesh
    ) async throws {
        let namespaces = Namespaces(mesh)
        func add(_ kind: Kind, _ name: String?, in namespace: String?, count: Int = 1, bytes: Int) {
            let key = name.map { kind == .documents ? "ragpipeline/" + $0 : AgentCatalog.key(of: $0) }
            let owner = Owner(kind: kind, name: name, namespace: namespace ?? key.flatMap(namespaces.namespace(of:)))
            round.sums[owner, default: Sum()].count += count
            round.sums[owner, default: Sum()].bytes += bytes
        }
        if entry.key.starts(with: Self.runs) {
            guard let size = RunSize(stored: entry.value) else {
                round.unmeasured += 1
                return
            }
            return add(.runs, size.agent, in: size.namespace, bytes: size.bytes)
        }
        if entry.key.starts(with: Self.sessions) {
            let session = try JSON.decode(SessionEntry.self, from: entry.value)
            guard let bytes = session.bytes else {
                round.unmeasured += 1
                return
            }
            return add(
                .sessions, session.agent, in: session.owner.flatMap(namespaces.namespace(ofOwner:)), bytes: bytes)
        }
        let parts = entry.key.dropFirst().split(separator: 0, maxSplits: 1).map { String(decoding: $0, as: UTF8.self) }
        guard parts.count == 2, let path = try? ActorPath(parts[0]), path.segments.count >= 3 else { return }
        let set = String(path.segments[2])
        let value = try StateValue(decoding: entry.value).bytes
        if path.segments[1] == SystemPath.bases.rawValue {
            let bases = try JSON.decode([String: Base].self, from: value).values
            return add(.state, set, in: nil, count: bases.count, bytes: bases.reduce(0) { $0 + $1.bytes })
        }
        guard path.segments.count >= 4 else { return }
        if path.segments[1] == SystemPath.range.rawValue {
            guard parts[1].hasPrefix("k"), let stored = try? JSON.decode(StoreEntry.self, from: value) else { return }
            let namespace = set.split(separator: ".", maxSplits: 1).dropFirst().first.map(String.init)
            return add(.state, nil, in: namespace, bytes: value.count + (stored.value?.blob?.size ?? 0))
        }
        guard parts[1] == "log", let log = try? JSON.decode(Log.self, from: value).log else { return }
        // The later entries are in other partitions, and are taken to be like the first ones.
        let prefix = PartitionKeys.value(path, Array("e".utf8))
        let sample = StateRead.range(prefix: prefix, start: prefix, limit: 32, bytesMax: Self.readMax.bytes)
        let sizes = try await mesh.stored([sample], in: partition).joined().map(\.value.count)
        let name = path.segments[2] == "session-episodes" ? nil : String(path.segments[3])
        let bytes = sizes.reduce(0, +) / max(1, sizes.count) * log.count
        add(set == "rag" ? .documents : .memory, name, in: nil, count: log.count, bytes: bytes)
    }

    package func merge(_ rounds: [Round]) -> Round {
        rounds.reduce(into: Round()) { all, round in
            all.sums.merge(round.sums) { Sum(count: $0.count + $1.count, bytes: $0.bytes + $1.bytes) }
            all.unmeasured += round.unmeasured
            all.cursors.merge(round.cursors) { $1 }
        }
    }
}
