internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft
internal import Synchronization

/// Imports pieces into partitions that this node leads. It overwrites nothing, so a request can be repeated.
///
/// Each piece is one turn, which commits only if the actor still has the version that was checked. The turns of one
/// partition share log entries.
struct ActorImport {
    private enum Verdict {
        case write([StateChange], version: UInt64)
        /// An earlier attempt has stored this part.
        case stored
        case present
        case refused(String)
    }

    /// The value under `StateChange.unfinishedImportKey`.
    private struct Progress: Codable {
        var parts: UInt64
        var digest: String
    }

    private typealias Numbered = (index: Int, piece: ImportPiece)

    /// Half of the administrative requests that a node takes at a time.
    static let waveMax = 512
    private static let attemptsMax = 50
    private static let pause = Duration.milliseconds(100)
    private static let exists = "it exists with other data; 'meshnode state delete' makes room for the import"

    let node: PartitionNode

    func run(_ pieces: [[UInt8]]) async throws -> ImportResult {
        if let refusal = self.node.surroundings.refusalOfNewWork { throw refusal }
        let zones = self.node.hosted.kinds.installed.zones.withLock { $0 }
        var result = ImportResult()
        var pending: [Numbered] = []
        for (index, json) in pieces.enumerated() {
            do throws(JSONFields.Mistake) {
                let piece = try ImportPiece(json, zones: zones)
                guard !piece.path.isReserved else { throw JSONFields.Mistake("it is a built-in actor") }
                guard self.node.definition(of: piece.path) != nil else {
                    throw JSONFields.Mistake("no actor type has this path; start its worker, or apply its definition")
                }
                pending.append((index, piece))
            } catch { result.refused.append(ImportResult.Refused(index: index, reason: error.description)) }
        }
        for _ in 0..<Self.attemptsMax {
            let all = pending
            pending = []
            for start in stride(from: 0, to: all.count, by: Self.waveMax) {
                pending += try await self.write(Array(all[start...].prefix(Self.waveMax)), into: &result)
            }
            if pending.isEmpty { return result }
            try await Task.sleep(for: Self.pause)
        }
        result.refused += pending.map { ImportResult.Refused(index: $0.index, reason: "it is busy; try again") }
        return result
    }

    /// Whether each of these actors exists. Those without a record cost one read for each partition.
    func existence(of paths: [ActorPath]) async throws -> [Bool] {
        try await self.node.confirmLeadership(ofAll: Array(Set(paths.map(self.node.partition(of:)))))
        let known = try await self.recorded(among: paths)
        var exists: [Bool] = []
        for path in paths {
            exists.append(known.contains(path) ? try await self.node.presence(of: path).isWhole : false)
        }
        return exists
    }

    /// Returns the pieces to try again.
    private func write(_ wave: [Numbered], into result: inout ImportResult) async throws -> [Numbered] {
        let known = try await self.recorded(among: wave.map(\.piece.path))
        var repairs: [(place: Int, path: ActorPath, repair: ActorRepair)] = []
        for (place, (index, piece)) in wave.enumerated() {
            let presence =
                known.contains(piece.path)
                ? try await self.node.presence(of: piece.path) : ActorPresence(version: 0, hasData: false)
            switch try await self.verdict(on: piece, presence) {
            case .write(let changes, let version):
                repairs.append((place, piece.path, .importing(changes, piece.timers, version: version)))
            case .stored: break
            case .present: result.present.append(index)
            case .refused(let reason): result.refused.append(ImportResult.Refused(index: index, reason: reason))
            }
        }
        let answers: [(Int, PartitionAnswer)]? = await firstResult { done in
            let answers = Gathering<(Int, PartitionAnswer)>(of: repairs.count, done: done)
            for (place, path, repair) in repairs {
                self.node.surroundings.operate(in: self.node.partition(of: path)) {
                    .repair(path, repair, $0)
                } done: {
                    answers.add([(place, $0)])
                }
            }
        }
        guard let answers else { throw CancellationError() }
        return try answers.compactMap { place, answer in
            switch answer {
            case .repaired: return nil
            case .refused(let error) where error.code == .conflict || error.code == .overloaded: return wave[place]
            case .refused(let error): throw error
            default: throw PartitionNode.notLeader(of: self.node.partition(of: wave[place].piece.path))
            }
        }
    }

    /// The actors that have a record. A stale answer does no harm, since the turn checks the version.
    private func recorded(among paths: [ActorPath]) async throws -> Set<ActorPath> {
        let groups = Dictionary(grouping: paths, by: self.node.partition(of:))
        let found: [ActorPath]? = await firstResult { done in
            let answers = Gathering<ActorPath>(of: groups.count, done: done)
            for (partition, paths) in groups {
                self.node.read(paths.flatMap(ActorRecords.versionReads), of: partition) { lists in
                    answers.add(zip(lists.indices, lists).filter { !$1.isEmpty }.map { paths[$0.0 / 2] })
                }
            }
        }
        guard let found else { throw CancellationError() }
        return Set(found)
    }

    private func verdict(on piece: ImportPiece, _ presence: ActorPresence) async throws -> Verdict {
        if presence.isWhole { return try await self.has(piece, in: presence.life) ? .present : .refused(Self.exists) }
        let progress = try presence.unfinishedImport.map { try JSON.decode(Progress.self, from: $0) }
        let other = Verdict.refused("it has an unfinished import of other data; 'meshnode state delete' removes that")
        guard let part = piece.part else {
            return progress == nil ? .write(piece.changes, version: presence.version) : other
        }
        if let progress {
            // The first part that is new proves, by its digest, that the skipped ones were the same.
            if part.index < progress.parts, !part.isLast { return .stored }
            guard part.index == progress.parts, part.follows == progress.digest else { return other }
            if let excess = try await self.excess(with: piece) { return .refused(excess) }
        } else if part.index > 0 {
            return .refused("its earlier parts are gone; try again")
        }
        let next = part.isLast ? nil : JSON.encode(Progress(parts: part.index + 1, digest: part.digest))
        return .write(
            piece.changes + [StateChange(key: StateChange.unfinishedImportKey, value: next)], version: presence.version)
    }

    /// Whether the actor has the piece's values and rows, and timers of its names.
    private func has(_ piece: ImportPiece, in life: ActorLife?) async throws -> Bool {
        let (path, partition) = (piece.path, self.node.partition(of: piece.path))
        var wanted: [(key: [UInt8], value: [UInt8]?)] = piece.timers.map {
            (PartitionKeys.timer(path, .named($0.name)), nil)
        }
        for change in piece.changes {
            guard let row = change.row else {
                wanted.append((PartitionKeys.value(path, change.key), change.value))
                continue
            }
            guard let life else { return false }
            wanted.append((PartitionKeys.rows(of: path, life) + row, change.value))
        }
        // What is stored may be far larger than the piece.
        for start in stride(from: 0, to: wanted.count, by: 32) {
            let some = wanted[start...].prefix(32)
            for (expected, list) in zip(
                some, try await self.node.readAsLeader(some.map { .key($0.key) }, of: partition))
            {
                guard let entry = list.first else { return false }
                guard let value = expected.value else { continue }
                let isRow = entry.key.first == PartitionKeys.Kind.row.rawValue
                guard try value == (isRow ? entry.value : StateValue(decoding: entry.value).bytes) else { return false }
            }
        }
        return true
    }

    /// Says why, if the parts together make a state that could not be loaded.
    private func excess(with piece: ImportPiece) async throws -> String? {
        let changes = piece.changes.filter { $0.row == nil }
        guard !changes.isEmpty else { return nil }
        let limit = LeadLimits().stateBytesMax
        var state = ActorState(entries: try await self.node.stored(piece.path, bytesMax: 2 * limit).values)
        for change in changes { state[String(decoding: change.key, as: UTF8.self)] = change.value }
        guard state.count > ActorState.keysMax || state.excess(at: piece.path) != nil else { return nil }
        return "its state has more than \(ActorState.keysMax - 1) keys or \(Human.bytes(limit))"
    }
}
