internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

/// A worker's `read` frame, until it has its `rows` frame.
struct WorkerRead: Sendable {
    private enum Query: Sendable {
        case row(table: String, TableKey, key: [UInt8])
        case list(RowList)
        /// The part that is not read yet, and the timers so far.
        case timers(KeyRange, [JSONValue])
    }

    private let number: UInt64
    private var query: Query

    init(_ frame: ScannedFrame, number: UInt64, in code: ActorCode?) throws(JSONFields.Mistake) {
        self.number = number
        var fields = try JSONFields(frame.bytes, of: "the read")
        fields.dropNulls()
        guard try !fields.flag("timers") else {
            self.query = .timers(TimerID.allNamed, [])
            return
        }
        let (table, type) = try fields.table(of: "the read", in: code)
        switch (fields.value("key"), fields.value("list")) {
        case (let key?, nil): self.query = .row(table: table, type, key: try type.key(from: key).encoded())
        case (nil, let list?):
            let pending = try RowWrite.list(fields.value("pending") ?? Array("[]".utf8), of: "'pending'", in: code)
            self.query = .list(try RowList(list, table: table, type: type, pending: pending))
        default: throw JSONFields.Mistake("the read needs one of 'key', 'list' and 'timers'")
        }
    }

    /// What the leader is asked next.
    var subject: TurnRead.Subject {
        switch self.query {
        case .row(let table, _, let key): .row(table: table, key: key)
        case .list(let list): list.subject
        case .timers(let range, _): .timers(range)
        }
    }

    /// Returns the frame for the worker, or nil if that needs another page.
    mutating func take(_ page: TurnRead.Page) -> [UInt8]? {
        switch self.query {
        case .row(let table, let type, _): return self.frame(page.entries, of: table, type, hasMore: false)
        case .list(var list):
            defer { self.query = .list(list) }
            return list.take(page).map { self.frame($0.rows, of: list.table, list.type, hasMore: $0.hasMore) }
        case .timers(let range, var timers):
            do throws(WireError) { for entry in page.entries { timers.append(try Self.timer(entry)) } } catch {
                return Self.refusal(of: self.number, MeshError(.internalError, "a stored timer is damaged: \(error)"))
            }
            guard page.isCut, let last = page.entries.last else {
                return Self.opening(self.number) + #""timers":"#.utf8 + JSON.encode(timers) + "}".utf8
            }
            self.query = .timers(range.rest(after: last.key), timers)
            return nil
        }
    }

    static func refusal(of number: UInt64, _ error: MeshError) -> [UInt8] {
        let body: JSONValue = [
            "code": .string(error.code.rawValue), "message": .string(error.message), "hint": .string(error.hint),
        ]
        return Self.opening(number) + #""error":"#.utf8 + JSON.encode(body) + "}".utf8
    }

    private static func opening(_ number: UInt64) -> [UInt8] { Array(#"{"type":"rows","read":\#(number),"#.utf8) }

    private func frame(_ rows: [StorageEntry], of table: String, _ type: TableKey, hasMore: Bool) -> [UInt8] {
        var frame = Self.opening(self.number) + #""rows":["#.utf8
        frame.reserveCapacity(rows.reduce(64) { $0 + $1.value.count + 32 })
        for (place, row) in rows.enumerated() {
            // The mesh forgets the key types with a definition that is deleted, but keeps the rows.
            guard let key = try? RowKey(decoding: row.key), type.fits(key) else {
                let error = MeshError(
                    .conflict, "the table '\(table)' has a stored key that is not of the type \(type)",
                    hint: "declare the earlier type, or give the table a new name")
                return Self.refusal(of: self.number, error)
            }
            frame += (place == 0 ? #"{"key":"# : #",{"key":"#).utf8
            frame += JSON.encode(key.json)
            frame.append(UInt8(ascii: ","))
            frame += ExecLine.onOneLine(row.value).dropFirst()
        }
        frame += (hasMore ? #"],"more":true}"# : "]}").utf8
        return frame
    }

    private static func timer(_ entry: StorageEntry) throws(WireError) -> JSONValue {
        guard case .named(let name) = try TimerID(decoding: entry.key) else { throw WireError(.unknownKind, at: 0) }
        let record = try TimerRecord(decoding: entry.value)
        var timer: JSONObject = ["name": .string(name), "due_ms": .integer(Int(clamping: record.due))]
        for (member, value) in record.repetition { timer[member] = value }
        return .object(timer)
    }
}
