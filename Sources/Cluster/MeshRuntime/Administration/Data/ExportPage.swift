internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

/// The next actors of one partition with all their records, from a single read.
///
/// Each kind of record is in the order of paths, so one range of each covers the same actors. An actor that reaches
/// the end of a range is not known to be whole. It begins the next page, or is only named if it is the first.
struct ExportPage {
    private static let countMax = 1_024
    private static let bytesMax = 64 << 10
    /// The order of an actor's entries.
    private static let kinds: [UInt8] =
        [PartitionKeys.Kind.lifeFlag, .busyActor, .idleActor, .value, .timer, .message, .row].map(\.rawValue)

    let reads: [StateRead]

    init(prefix: String, after: String) {
        self.reads = Self.kinds.map { kind in
            .range(
                prefix: [kind] + prefix.utf8, start: [kind] + after.utf8 + [1], limit: Self.countMax,
                bytesMax: Self.bytesMax)
        }
    }

    /// - Parameter hidden: the prefixes of system actors, which may be millions.
    func json(of lists: [[StorageEntry]], hiding hidden: [String], partitions: Int) throws -> [UInt8] {
        let cut = lists.filter { $0.count == Self.countMax || $0.byteCount >= Self.bytesMax }
            .compactMap(\.last).map(Self.path).min()
        var actors: [String: [StorageEntry]] = [:]
        for entry in lists.joined() {
            let path = Self.path(of: entry)
            if cut.map({ path < $0 }) ?? true { actors[path, default: []].append(entry) }
        }
        let whole = actors.sorted { $0.key < $1.key }
        var elements = try whole.filter { !hidden.contains(where: $0.key.hasPrefix) }
            .compactMap { try Self.element(of: ActorPath($0.key), $0.value) }
        var next = cut.flatMap { _ in whole.last?.key }
        if let cut, let prefix = hidden.first(where: cut.hasPrefix) {
            // Paths sort before DEL.
            next = prefix + "\u{7F}"
        } else if let cut, whole.isEmpty {
            elements = [Self.paged(cut)]
            next = cut
        }
        var json = Array(#"{"actors":["#.utf8)
        json += elements.joined(separator: ",".utf8)
        json += #"],"partitions":\#(partitions),"next":"#.utf8
        return json + JSON.encode(next.map(JSONValue.string) ?? .null) + [UInt8(ascii: "}")]
    }

    private static func path(of entry: StorageEntry) -> String {
        String(decoding: entry.key[1..<(entry.key.firstIndex(of: 0) ?? entry.key.count)], as: UTF8.self)
    }

    private static func paged(_ path: String) -> [UInt8] { Array(#"{"path":"\#(path)","paged":true}"#.utf8) }

    /// Nil for an actor without records.
    private static func element(of path: ActorPath, _ entries: [StorageEntry]) throws -> [UInt8]? {
        guard entries.first?.key.first != PartitionKeys.Kind.lifeFlag.rawValue else {
            return Self.paged(path.description)
        }
        let writer = ActorRecords(of: path)
        var json = Array(#"{"path":"\#(path)","records":["#.utf8)
        let start = json.count
        var record: ActorRecord?
        for entry in entries {
            switch try PartitionKeys.kind(of: entry.key) {
            case .busyActor, .idleActor:
                if entries.last?.key.first == PartitionKeys.Kind.row.rawValue {
                    record = try ActorRecord(decoding: entry.value)
                }
                continue
            case .row:
                // The rows of ended lives stay for a while.
                guard let life = record?.life?.id, entry.key.starts(with: PartitionKeys.rows(of: path, life)),
                    !entry.key.lexicographicallyPrecedes(PartitionKeys.firstUserRow(of: path, life))
                else { continue }
            case .value where writer.isUnfinishedImport(entry): return Self.paged(path.description)
            default: break
            }
            if json.count > start { json.append(UInt8(ascii: ",")) }
            json += try writer.record(entry)
        }
        return json.count > start ? json + "]}".utf8 : nil
    }
}
