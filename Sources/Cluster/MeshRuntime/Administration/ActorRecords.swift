internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

/// One page of what a partition stores for an actor: its state, then its timers, then its waiting messages.
struct ActorRecords {
    private static let countMax = 1_000
    /// A page ends after the record that passes this. With one more of 1 MiB, in base64, it still fits into a frame.
    private static let bytesMax = 256 << 10

    private let path: ActorPath
    let reads: [StateRead]

    /// - Parameter after: the storage key of the previous page's last record, in base64.
    init(of path: ActorPath, after: String?) throws(MeshError) {
        self.path = path
        var prefixes = [
            PartitionKeys.values(of: path), PartitionKeys.timers(of: path), PartitionKeys.messages(of: path),
        ]
        var starts = prefixes
        if let after {
            guard let key = Base64.decode(after), let first = prefixes.firstIndex(where: key.starts(with:)) else {
                throw MeshError(.invalidArgument, "'after' is not the 'next' of a page of \(path)")
            }
            prefixes.removeFirst(first)
            starts = [key + [0]] + prefixes.dropFirst()
        }
        let ranges = zip(prefixes, starts).map {
            StateRead.range(prefix: $0, start: $1, limit: Self.countMax, bytesMax: Self.bytesMax)
        }
        self.reads = Self.versionReads(of: path) + ranges
    }

    /// An actor's record is under one of two keys.
    static func versionReads(of path: ActorPath) -> [StateRead] {
        [true, false].map { .key(PartitionKeys.actor(path, isBusy: $0)) }
    }

    /// `lists` begins with the answers to `versionReads`.
    static func version(in lists: [[StorageEntry]]) throws -> UInt64 {
        try lists.prefix(2).joined().first.map { try ActorRecord(decoding: $0.value).version } ?? 0
    }

    func json(of lists: [[StorageEntry]]) throws -> [UInt8] {
        var records: [[UInt8]] = []
        var stored = 0
        var written = 0
        var next = JSONValue.null
        for entry in lists.dropFirst(2).joined() {
            let record = try self.record(entry)
            records.append(record)
            stored += entry.key.count + entry.value.count
            written += record.count
            guard records.count < Self.countMax, max(stored, written) < Self.bytesMax else {
                next = .string(Base64.encode(entry.key))
                break
            }
        }
        let list = Array("[".utf8) + records.joined(separator: ",".utf8) + Array("]".utf8)
        let version = JSONValue.integer(Int(clamping: try Self.version(in: lists)))
        return Self.object(["path": .string(self.path.description), "next": next, "version": version], "records", list)
    }

    private func record(_ entry: StorageEntry) throws -> [UInt8] {
        var members: [String: JSONValue] = ["path": .string(self.path.description)]
        switch try PartitionKeys.kind(of: entry.key) {
        case .value:
            members["type"] = "state"
            members["key"] = .string(
                String(decoding: PartitionKeys.stateKey(of: entry.key, path: self.path), as: UTF8.self))
            return Self.object(members, "value", holding: try StateValue(decoding: entry.value).bytes)
        case .timer:
            let timer = try TimerRecord(decoding: entry.value)
            members["due_ms"] = .integer(Int(clamping: timer.due))
            switch timer.content {
            case .delayed(let envelope): return Self.message(envelope, members)
            case .reminder(let body):
                members["type"] = "timer"
                if case .named(let name) = try PartitionKeys.timer(of: entry.key, path: self.path) {
                    members["name"] = .string(name)
                }
                for (name, value) in timer.repetition { members[name] = value }
                return Self.object(members, "body", holding: body)
            }
        default: return Self.message(try Envelope(decoding: entry.value), members)
        }
    }

    private static func message(_ envelope: Envelope, _ others: [String: JSONValue]) -> [UInt8] {
        var members = others
        members["type"] = "message"
        members["id"] = .string(envelope.message.id.description)
        members["kind"] = .string("\(envelope.kind)")
        members["sender"] = .string(envelope.message.sender)
        members["priority"] = .string(envelope.priority.name)
        members["deadline_ms"] = envelope.message.deadline.map { .integer(Int(clamping: $0)) }
        return self.object(members, "body", holding: envelope.shownBody)
    }

    /// JSON stays as it is, other text becomes a string, and the rest goes into `NAME_base64`.
    private static func object(_ members: [String: JSONValue], _ name: String, holding bytes: [UInt8]) -> [UInt8] {
        // In JSON a line break stands only between tokens, where a space does as well.
        if isJSON(bytes) { return self.object(members, name, bytes.map { $0 == 0x0A || $0 == 0x0D ? 0x20 : $0 }) }
        let isBinary = bytes.contains { $0 < 0x20 && $0 != 0x09 && $0 != 0x0A && $0 != 0x0D }
        let text = isBinary ? nil : String(validating: bytes, as: UTF8.self).map { JSON.encode($0) }
        // Escapes can double a text.
        if let text, text.count <= Message.bodyBytesMax / 3 * 4 { return self.object(members, name, text) }
        return self.object(members, name + "_base64", JSON.encode(Base64.encode(bytes)))
    }

    private static func object(_ members: [String: JSONValue], _ name: String, _ json: [UInt8]) -> [UInt8] {
        var bytes = JSON.encode(members)
        bytes.removeLast()
        bytes += ",\"\(name)\":".utf8
        return bytes + json + [UInt8(ascii: "}")]
    }
}
