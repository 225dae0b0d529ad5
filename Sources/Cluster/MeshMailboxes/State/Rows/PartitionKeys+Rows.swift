public import MeshCore

// A row's key is `kind path 0 life table 0 key`, and its value is the row's JSON. A table's name has no zero byte.
extension PartitionKeys {
    /// The rows of all tables of one life.
    public static func rows(of path: ActorPath, _ life: ActorLife) -> [UInt8] {
        var writer = WireWriter(self.prefix(.row, path))
        life.write(to: &writer)
        return writer.bytes
    }

    public static func rows(of path: ActorPath, _ life: ActorLife, table: String) -> [UInt8] {
        self.rows(of: path, life) + table.utf8 + [0]
    }

    /// Decodes the table and the key from a key under `rows(of:_:)`.
    public static func row(of key: [UInt8], path: ActorPath) throws(WireError) -> (table: String, key: RowKey) {
        let rest = key.dropFirst(path.description.utf8.count + 2 + ActorLife.byteCount)
        guard let end = rest.firstIndex(of: 0) else { throw WireError(.truncated, at: key.count) }
        return (String(decoding: rest[..<end], as: UTF8.self), try RowKey(decoding: Array(rest[(end + 1)...])))
    }
}

extension StateChange {
    /// Begins the key of a row's change. An actor's own keys are UTF-8, which never has this byte.
    static let rowMark: UInt8 = 0xFE

    /// Writes a row in the actor's present life, or deletes it if `value` is nil. It waits for the version gate.
    public init(table: String, key: RowKey, value: [UInt8]?) {
        self.init(key: [Self.rowMark] + table.utf8 + [0] + key.encoded(), value: value)
    }

    /// The table and the key as they are stored, or nil if this changes no row.
    public var row: ArraySlice<UInt8>? { self.key.first == Self.rowMark ? self.key.dropFirst() : nil }
}
