internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

/// One page of what a partition stores for an actor: its state, its timers, its waiting messages, and then its rows.
struct ActorRecords {
    private static let countMax = 1_000
    /// A page ends after the record that passes this. With one more of 1 MiB, in base64, it still fits into a frame.
    private static let bytesMax = 256 << 10

    private let path: ActorPath

    init(of path: ActorPath) { self.path = path }

    /// - Parameter after: the storage key of the previous page's last record, in base64.
    func reads(after: String?, in life: ActorLife?) throws(MeshError) -> [StateRead] {
        let path = self.path
        var prefixes = [
            PartitionKeys.values(of: path), PartitionKeys.timers(of: path), PartitionKeys.messages(of: path),
        ]
        var starts = prefixes
        if let life {
            prefixes.append(PartitionKeys.rows(of: path, life))
            starts.append(PartitionKeys.firstUserRow(of: path, life))
        }
        if let after {
            let key = Base64.decode(after) ?? []
            guard let first = prefixes.firstIndex(where: key.starts(with:)) else {
                guard key.first != PartitionKeys.Kind.row.rawValue else {
                    throw MeshError(.conflict, "\(path) was deleted after the previous page", hint: "begin again")
                }
                throw MeshError(.invalidArgument, "'after' is not the 'next' of a page of \(path)")
            }
            prefixes.removeFirst(first)
            starts = [key + [0]] + starts.dropFirst(first + 1)
        }
        return zip(prefixes, starts).map {
            StateRead.range(prefix: $0, start: $1, limit: Self.countMax, bytesMax: Self.bytesMax)
        }
    }

    /// An actor's record is under one of two keys.
    static func versionReads(of path: ActorPath) -> [StateRead] {
        [true, false].map { .key(PartitionKeys.actor(path, isBusy: $0)) }
    }

    /// `lists` begins with the answers to `versionReads`.
    static func record(in lists: [[StorageEntry]]) throws -> ActorRecord? {
        try lists.prefix(2).joined().first.map { try ActorRecord(decoding: $0.value) }
    }

    static func version(in lists: [[StorageEntry]]) throws -> UInt64 { try self.record(in: lists)?.version ?? 0 }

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

    func isUnfinishedImport(_ entry: StorageEntry) -> Bool {
        PartitionKeys.stateKey(of: entry.key, path: self.path) == StateChange.unfinishedImportKey
    }

    func record(_ entry: StorageEntry) throws -> [UInt8] {
        // States and rows are many, so their members are written directly. A canonical path needs no escapes.
        func start(_ type: String, key: [UInt8]) -> [UInt8] {
            #"{"key":"#.utf8 + key + #","path":"\#(self.path)","type":"\#(type)""#.utf8
        }
        switch try PartitionKeys.kind(of: entry.key) {
        case .value where self.isUnfinishedImport(entry):
            return Array(#"{"path":"\#(self.path)","type":"unfinished_import"}"#.utf8)
        case .value:
            let key = String(decoding: PartitionKeys.stateKey(of: entry.key, path: self.path), as: UTF8.self)
            return Self.ended(
                start("state", key: JSON.encode(key)), "value", holding: try StateValue(decoding: entry.value).bytes)
        case .row:
            let (table, key) = try PartitionKeys.row(of: entry.key, path: self.path)
            // A row is stored as an object with the remaining members.
            let members = Self.onOneLine(entry.value).drop { $0 != UInt8(ascii: "\"") }
            return start("row", key: JSON.encode(key.json)) + #","table":"\#(table)","#.utf8 + members
        default: return try self.timerOrMessage(entry)
        }
    }

    private func timerOrMessage(_ entry: StorageEntry) throws -> [UInt8] {
        var members: [String: JSONValue] = ["path": .string(self.path.description)]
        switch try PartitionKeys.kind(of: entry.key) {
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

    private static func object(_ members: [String: JSONValue], _ name: String, holding bytes: [UInt8]) -> [UInt8] {
        self.ended(JSON.encode(members).dropLast(), name, holding: bytes)
    }

    private static func object(_ members: [String: JSONValue], _ name: String, _ json: [UInt8]) -> [UInt8] {
        self.ended(JSON.encode(members).dropLast(), name, json)
    }

    /// In JSON a line break stands only between tokens, where a space does as well.
    private static func onOneLine(_ json: [UInt8]) -> [UInt8] { json.map { $0 == 0x0A || $0 == 0x0D ? 0x20 : $0 } }

    /// JSON stays as it is, other text becomes a string, and the rest goes into `NAME_base64`.
    private static func ended(_ start: [UInt8], _ name: String, holding bytes: [UInt8]) -> [UInt8] {
        if isJSON(bytes) { return self.ended(start, name, self.onOneLine(bytes)) }
        let isBinary = bytes.contains { $0 < 0x20 && $0 != 0x09 && $0 != 0x0A && $0 != 0x0D }
        let text = isBinary ? nil : String(validating: bytes, as: UTF8.self).map { JSON.encode($0) }
        // Escapes can double a text.
        if let text, text.count <= Message.bodyBytesMax / 3 * 4 { return self.ended(start, name, text) }
        return self.ended(start, name + "_base64", JSON.encode(Base64.encode(bytes)))
    }

    /// Adds the last member to the start of an object.
    private static func ended(_ start: [UInt8], _ name: String, _ json: [UInt8]) -> [UInt8] {
        var bytes = start
        bytes += ",\"\(name)\":".utf8
        bytes += json
        bytes.append(UInt8(ascii: "}"))
        return bytes
    }
}
