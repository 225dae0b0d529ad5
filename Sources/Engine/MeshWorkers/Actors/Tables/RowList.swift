internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

/// A `list` of a table. It merges the stored rows with the turn's own writes.
struct RowList: Sendable {
    let table: String
    let type: TableKey
    /// The part that is not read yet.
    private var range: KeyRange
    private let limit: Int
    /// The turn's writes within `range`. Nil is a deletion.
    private var pending: [[UInt8]: [UInt8]?] = [:]

    init(_ text: [UInt8], table: String, type: TableKey, pending: [RowWrite]) throws(JSONFields.Mistake) {
        var fields = try JSONFields(text, of: "'list'")
        fields.dropNulls()
        var range = RowKey.all(isReversed: try fields.flag("reverse"))
        if let after = fields.value("after") {
            range.narrow(from: try type.key(from: after, isBound: true).extensions().end)
        }
        if let before = fields.value("before") {
            range.narrow(before: try type.key(from: before, isBound: true).encoded())
        }
        if let prefix = fields.value("prefix") {
            let keys = try type.key(from: prefix, isBound: true).extensions(isPartial: prefix[0] == UInt8(ascii: "\""))
            range.narrow(from: keys.start, before: keys.end)
        }
        (self.table, self.type, self.range) = (table, type, range)
        self.limit = Int(try fields.number("limit", in: 0...1 << 53) ?? 1 << 53)
        try fields.end()
        for write in pending where write.table == table {
            if case let key = write.key.encoded(), range.contains(key) { self.pending[key] = .some(write.stored) }
        }
    }

    /// Each deletion may hide one stored row.
    var subject: TurnRead.Subject {
        .rows(table: self.table, self.range, limit: self.limit + self.pending.count { $0.value == nil })
    }

    /// Returns nil if the turn has deleted all rows of the page, so that the next page must be read first.
    mutating func take(_ page: TurnRead.Page) -> (rows: [StorageEntry], hasMore: Bool)? {
        let rest = page.isCut ? page.entries.last.map { self.range.rest(after: $0.key) } : nil
        var rows = page.entries
        if !self.pending.isEmpty {
            rows.removeAll { self.pending[$0.key] != nil }
            for case (let key, let value?) in self.pending where rest?.contains(key) != true {
                rows.append(StorageEntry(key: key, value: value))
            }
            rows.sort { $0.key.lexicographicallyPrecedes($1.key) }
            if self.range.isReversed { rows.reverse() }
        }
        guard rows.isEmpty, let rest else {
            return (Array(rows.prefix(self.limit)), rest != nil && rows.count < self.limit)
        }
        self.range = rest
        self.pending = self.pending.filter { rest.contains($0.key) }
        return nil
    }
}
