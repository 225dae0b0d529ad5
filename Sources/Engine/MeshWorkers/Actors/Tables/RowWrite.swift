internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// A row that a turn has written or deleted.
struct RowWrite: Sendable {
    let table: String
    let key: RowKey
    /// The JSON object of `value`, `version` and `exact`, with their bytes as written. Nil deletes the row.
    let stored: [UInt8]?

    /// Reads a list in which each table and key appears once.
    static func list(_ text: [UInt8], of name: String, in code: ActorCode?) throws(JSONFields.Mistake) -> [RowWrite] {
        guard let places = jsonElements(of: text) else { throw JSONFields.Mistake("\(name) is not a list") }
        var writes: [RowWrite] = []
        var seen: [String: Set<RowKey>] = [:]
        for (index, place) in places.enumerated() {
            let write = try RowWrite(Array(text[place]), of: "\(name)[\(index)]", in: code)
            guard seen[write.table, default: []].insert(write.key).inserted else {
                let key = clipped(write.key.json.json, toBytes: 64)
                throw JSONFields.Mistake("the key \(key) of the table '\(write.table)' appears twice in \(name)")
            }
            writes.append(write)
        }
        return writes
    }

    private init(_ text: [UInt8], of name: String, in code: ActorCode?) throws(JSONFields.Mistake) {
        var fields = try JSONFields(text, of: name)
        // A row's value may be null.
        let value = fields.value("value")
        fields.dropNulls()
        let (table, type) = try fields.table(of: name, in: code)
        guard let key = fields.value("key") else { throw JSONFields.Mistake("\(name) has no 'key'") }
        (self.table, self.key) = (table, try type.key(from: key))
        guard try fields.flag("delete") == (value == nil) else {
            throw JSONFields.Mistake("\(name) needs either a 'value' or 'delete'")
        }
        if let value {
            var stored = Array(#"{"value":"#.utf8) + value
            if let version = try fields.string("version", bytesMax: 128) {
                stored += Array(#","version":"#.utf8) + JSON.encode(version)
            }
            if let exact = fields.value("exact") { stored += Array(#","exact":"#.utf8) + exact }
            self.stored = stored + [UInt8(ascii: "}")]
        } else {
            self.stored = nil
        }
        try fields.end()
    }

    var change: StateChange { StateChange(table: self.table, key: self.key, value: self.stored) }
}

extension JSONFields {
    /// The member `table`, which must name one that the worker has declared.
    mutating func table(of name: String, in code: ActorCode?) throws(Mistake) -> (name: String, key: TableKey) {
        guard let table = try self.string("table", bytesMax: 64) else { throw Mistake("\(name) has no 'table'") }
        guard let key = code?.tables?[table] else {
            throw Mistake("\(name) names the table '\(table)', which the worker's 'hello' does not declare")
        }
        return (table, key)
    }
}
