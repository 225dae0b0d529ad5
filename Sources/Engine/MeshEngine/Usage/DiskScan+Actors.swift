internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshRaft

// The state and the rows of users' actors, by their type. It holds one page of a partition at a time.
extension DiskScan {
    /// In ascending order. The first has what is kept of migrations.
    private static let actorKinds: [(stored: UInt8, shown: Kind)] = [
        (PartitionKeys.Kind.aside.rawValue, .actors), (PartitionKeys.Kind.value.rawValue, .actors),
        (PartitionKeys.Kind.row.rawValue, .rows),
    ]
    private static let actorPage = (count: 4_096, bytes: 256 << 10)
    /// Far less than a node may take for its answer.
    private static let roundTime = Duration.milliseconds(250)

    func readActors(after cursor: [UInt8], in partition: Partition, of mesh: any PartitionedMesh) async throws -> Round
    {
        let deadline = ContinuousClock.now + Self.roundTime
        var (round, start) = (Round(), cursor)
        for (stored, kind) in Self.actorKinds where start.first ?? 0 <= stored {
            while true {
                let read = StateRead.range(
                    prefix: [stored], start: start, limit: Self.actorPage.count, bytesMax: Self.actorPage.bytes
                )
                let entries = Array(try await mesh.stored([read], in: partition).joined())
                guard let last = entries.last else { break }
                Self.add(entries, after: start, as: kind, to: &round, mesh.allDefinitions)
                // System actors may be millions. Paths sort before DEL.
                let system = [stored] + "/meshnode/".utf8
                start = last.key.starts(with: system) ? system + [0x7F] : last.key + [0]
                guard ContinuousClock.now < deadline else {
                    round.cursors[partition.index] = start
                    return round
                }
            }
        }
        return round
    }

    /// It counts each row, and each actor with a state once.
    private static func add(
        _ entries: [StorageEntry], after start: [UInt8], as kind: Kind, to round: inout Round,
        _ definitions: DefinitionTable
    ) {
        var rest = entries[...]
        while let first = rest.first {
            let text = first.key.prefix { $0 != 0 }
            let prefix = text + [0]
            let own = rest.prefix { $0.key.starts(with: prefix) }
            rest = rest.dropFirst(max(1, own.count))
            guard let path = try? ActorPath(String(decoding: text.dropFirst(), as: UTF8.self)), !path.isReserved else {
                continue
            }
            let definition = definitions.resolve(path)?.definition
            let owner = Owner(kind: kind, name: definition?.name, namespace: definition?.team)
            let beginsState = text.first == PartitionKeys.Kind.value.rawValue && !start.starts(with: prefix)
            round.sums[owner, default: Sum()].count += kind == .rows ? own.count : beginsState ? 1 : 0
            round.sums[owner, default: Sum()].bytes += own.reduce(0) { $0 + $1.key.count + $1.value.count }
        }
    }
}
