internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

/// What a partition has of one actor, as of one moment.
struct ActorPresence: Sendable {
    var version: UInt64
    var life: ActorLife?
    /// It has state, rows or named timers.
    var hasData: Bool
    /// The value under `StateChange.unfinishedImportKey`.
    var unfinishedImport: [UInt8]?

    var isWhole: Bool { self.hasData && self.unfinishedImport == nil }
}

extension PartitionKeys {
    /// Where the tables of users begin. The reserved ones begin with `$`, which sorts before their names.
    static func firstUserRow(of path: ActorPath, _ life: ActorLife) -> [UInt8] {
        self.rows(of: path, life) + [UInt8(ascii: "$") + 1]
    }
}

// Reads of one actor that include its rows.
extension PartitionNode {
    private static let lifeTriesMax = 100
    private static let tablesMax = 1_024
    private static let rowPageBytes = 256 << 10

    /// Reads with keys that depend on the actor's life. The lists begin with the answers to `ActorRecords.versionReads`.
    func read(
        _ path: ActorPath, guessing guess: ActorLife? = nil, _ reads: (ActorLife?) throws -> [StateRead]
    ) async throws -> (life: ActorLife?, lists: [[StorageEntry]]) {
        var life = guess
        for _ in 0..<Self.lifeTriesMax {
            let ending = StateRead.key(PartitionKeys.endedTimers(of: path))
            var lists = try await self.readAsLeader(
                ActorRecords.versionReads(of: path) + reads(life) + [ending], of: self.partition(of: path))
            guard lists.removeLast().isEmpty else {
                try await Task.sleep(for: .milliseconds(50))
                continue
            }
            let found = try ActorRecords.record(in: lists)?.life?.id
            if found == life { return (life, lists) }
            life = found
        }
        throw MeshError(.overloaded, "\(path) is being destroyed", retryAfter: .seconds(1))
    }

    func records(of path: ActorPath, after: String?) async throws -> [UInt8] {
        let page = ActorRecords(of: path)
        let guess = try await self.read(path) { _ in [] }.life
        return try page.json(of: await self.read(path, guessing: guess) { try page.reads(after: after, in: $0) }.lists)
    }

    func presence(of path: ActorPath) async throws -> ActorPresence {
        func first(_ prefix: [UInt8], from start: [UInt8]? = nil) -> StateRead {
            .range(prefix: prefix, start: start ?? prefix, limit: 1, bytesMax: .max)
        }
        // The key of a named timer ends with the name's length and its bytes.
        let named = Array(PartitionKeys.timer(path, .named("")).dropLast())
        let (life, lists) = try await self.read(path) { life in
            var reads = [
                .key(PartitionKeys.value(path, StateChange.unfinishedImportKey)),
                first(PartitionKeys.values(of: path)), first(named),
            ]
            if let life {
                reads.append(
                    first(PartitionKeys.rows(of: path, life), from: PartitionKeys.firstUserRow(of: path, life)))
            }
            return reads
        }
        return ActorPresence(
            version: try ActorRecords.version(in: lists), life: life,
            hasData: lists.dropFirst(3).contains { !$0.isEmpty },
            unfinishedImport: try lists[2].first.map { try StateValue(decoding: $0.value).bytes })
    }

    /// It reads one row of each table.
    func tables(of path: ActorPath) async throws -> [String] {
        var (names, known): ([String], ActorLife?) = ([], nil)
        while names.count < Self.tablesMax {
            let (life, lists) = try await self.read(path, guessing: known) { life in
                guard let life else { return [] }
                let prefix = PartitionKeys.rows(of: path, life)
                let start = names.last.map { prefix + $0.utf8 + [1] } ?? PartitionKeys.firstUserRow(of: path, life)
                return [.range(prefix: prefix, start: start, limit: 1, bytesMax: .max)]
            }
            guard let entry = lists.dropFirst(2).first?.first else { break }
            known = life
            names.append(try PartitionKeys.row(of: entry.key, path: path).table)
        }
        return names
    }

    /// - Parameter after: an encoded `RowKey`.
    func rows(of path: ActorPath, table: String, after: [UInt8]?, limit: Int) async throws -> [UInt8] {
        let (_, lists) = try await self.read(path) { life in
            guard let life else { return [] }
            let prefix = PartitionKeys.rows(of: path, life, table: table)
            let start = after.map { prefix + $0 + [0] } ?? prefix
            return [.range(prefix: prefix, start: start, limit: limit + 1, bytesMax: Self.rowPageBytes)]
        }
        let entries = lists.dropFirst(2).first ?? []
        let rows = entries.prefix(limit)
        var next = JSONValue.null
        if entries.count > limit || entries.byteCount >= Self.rowPageBytes, let last = rows.last {
            next = .string(try PartitionKeys.row(of: last.key, path: path).key.json.json)
        }
        var json = Array(#"{"rows":["#.utf8)
        json += try rows.map(ActorRecords(of: path).record).joined(separator: ",".utf8)
        json += #"],"next":"#.utf8
        return json + JSON.encode(next) + [UInt8(ascii: "}")]
    }
}

extension [StorageEntry] {
    /// As the `bytesMax` of a read counts them.
    var byteCount: Int { self.reduce(0) { $0 + $1.key.count + $1.value.count } }
}
