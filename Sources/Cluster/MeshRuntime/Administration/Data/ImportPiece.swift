internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// Exported records of one actor, which are imported in one turn.
struct ImportPiece: Sendable {
    /// The place of a piece among those of a large actor.
    struct Part: Sendable {
        /// Counts from 0.
        var index: UInt64
        /// The sender's digest of all earlier parts, and of those with this one.
        var follows: String
        var digest: String
        var isLast: Bool
    }

    let path: ActorPath
    private(set) var part: Part?
    private(set) var changes: [StateChange] = []
    private(set) var timers: [TimerChange] = []

    init(_ json: [UInt8], zones: TimeZones) throws(JSONFields.Mistake) {
        var fields = try JSONFields(json, of: "the actor")
        self.path = try fields.path("path", of: "the actor")
        if let part = fields.value("part") { self.part = try Self.part(part) }
        guard let list = fields.value("records"), let records = jsonElements(of: list), !records.isEmpty else {
            throw JSONFields.Mistake("'records' must be a list with at least one record")
        }
        try fields.end()
        for range in records { try self.add(Array(list[range]), zones: zones) }
        // A part needs one more change for its mark.
        guard self.changes.count < Turn.changesMax, self.timers.count <= Turn.timersMax else {
            throw JSONFields.Mistake(
                "it has more than \(Turn.changesMax - 1) values and rows, or \(Turn.timersMax) timers; send it in parts"
            )
        }
        guard Set(self.changes.map(\.key)).count == self.changes.count,
            Set(self.timers.map { Array($0.name.utf8) }).count == self.timers.count
        else { throw JSONFields.Mistake("it has two records for the same key, row or timer") }
    }

    private static func part(_ json: [UInt8]) throws(JSONFields.Mistake) -> Part {
        var fields = try JSONFields(json, of: "the part")
        guard let index = try fields.number("index", in: 0...UInt64(UInt32.max)),
            let follows = try fields.string("follows", bytesMax: 64),
            let digest = try fields.string("digest", bytesMax: 64)
        else { throw JSONFields.Mistake("a part needs 'index', 'follows' and 'digest'") }
        let part = Part(index: index, follows: follows, digest: digest, isLast: try fields.flag("last"))
        try fields.end()
        return part
    }

    private mutating func add(_ record: [UInt8], zones: TimeZones) throws(JSONFields.Mistake) {
        var fields = try JSONFields(record, of: "a record")
        if let path = fields.value("path"), Self.text(path).flatMap({ try? ActorPath($0) }) != self.path {
            throw JSONFields.Mistake("a record has another path")
        }
        // The command line has checked these.
        for name in ["n", "last", "torn"] { _ = fields.value(name) }
        switch fields.value("type").flatMap(Self.text) {
        case "state": self.changes.append(try Self.value(&fields))
        case "row": self.changes.append(try Self.row(&fields))
        case "timer": self.timers.append(try Self.timer(&fields, zones: zones))
        case "message": throw JSONFields.Mistake("waiting messages cannot be imported")
        case let type: throw JSONFields.Mistake("a record has the unknown type '\(printable(type ?? "").prefix(64))'")
        }
        try fields.end()
    }

    private static func text(_ json: [UInt8]) -> String? {
        guard json.first == UInt8(ascii: "\"") else { return nil }
        guard json.contains(UInt8(ascii: "\\")) else {
            return String(validating: json.dropFirst().dropLast(), as: UTF8.self)
        }
        return try? JSON.decode(String.self, from: json)
    }

    /// Takes the member `name`, or `name_base64`.
    private static func bytes(_ name: String, of fields: inout JSONFields) throws(JSONFields.Mistake) -> [UInt8] {
        let found =
            fields.value(name) ?? fields.value(name + "_base64").flatMap(Self.text).flatMap { Base64.decode($0) }
        guard let found, found.count <= StateChange.valueBytesMax else {
            throw JSONFields.Mistake("a record needs a '\(name)' of at most \(Human.bytes(StateChange.valueBytesMax))")
        }
        return found
    }

    private static func value(_ fields: inout JSONFields) throws(JSONFields.Mistake) -> StateChange {
        guard let key = fields.value("key").flatMap(Self.text), key.utf8.count <= StateChange.keyBytesMax else {
            throw JSONFields.Mistake("a state's 'key' must be a string of at most \(StateChange.keyBytesMax) bytes")
        }
        return StateChange(key: Array(key.utf8), value: try Self.bytes("value", of: &fields))
    }

    private static func row(_ fields: inout JSONFields) throws(JSONFields.Mistake) -> StateChange {
        guard let table = fields.value("table").flatMap(Self.text), 1...64 ~= table.utf8.count,
            table.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") })
        else { throw JSONFields.Mistake("a row's 'table' must have 1 to 64 ASCII letters, digits and _") }
        guard let key = fields.value("key").flatMap({ try? JSON.decode(JSONValue.self, from: $0) }),
            let value = fields.value("value")
        else { throw JSONFields.Mistake("a row of \(table) needs a 'key' and a 'value'") }
        var stored = Array(#"{"value":"#.utf8) + value
        for (name, opening) in [("version", UInt8(ascii: "\"")), ("exact", UInt8(ascii: "{"))] {
            guard let member = fields.value(name) else { continue }
            guard member.first == opening else {
                throw JSONFields.Mistake("a row's 'version' must be a string, and its 'exact' an object")
            }
            stored += #","\#(name)":"#.utf8
            stored += member
        }
        guard stored.count < StateChange.valueBytesMax else {
            throw JSONFields.Mistake("a row of \(table) has more than \(Human.bytes(StateChange.valueBytesMax))")
        }
        return StateChange(table: table, key: try RowKey(json: key), value: stored + [UInt8(ascii: "}")])
    }

    /// Its name and its rhythm are read as those of a turn's timer. It keeps the time at which it is due.
    private static func timer(_ fields: inout JSONFields, zones: TimeZones) throws(JSONFields.Mistake) -> TimerChange {
        guard let due = try fields.number("due_ms", in: 0...UInt64(Int64.max)) else {
            throw JSONFields.Mistake("a timer needs 'due_ms'")
        }
        let body = try Self.bytes("body", of: &fields)
        var members = ["name", "every_ms", "cron", "timezone"].compactMap { name in
            fields.value(name).map { (name: name, json: #""\#(name)":"# + String(decoding: $0, as: UTF8.self)) }
        }
        if members.allSatisfy({ $0.name == "name" }) { members.append(("at_ms", #""at_ms":\#(due)"#)) }
        var timer = try TurnAnswer.Timer(Array("{\(members.map(\.json).joined(separator: ","))}".utf8), of: "a timer")
        var setAt = due - min(due, 1)
        if case .every(let interval) = timer.rhythm { setAt = due - min(due, interval) }
        if let zone = timer.zone {
            do throws(MeshError) { timer.offsets = try zones.offsets(of: zone, from: setAt) ?? .utc } catch {
                throw JSONFields.Mistake("a timer has an \(error.message)")
            }
        }
        guard case .set(_, _, let schedule, _) = timer.change(at: setAt) else {
            throw JSONFields.Mistake("the timer \(printable(timer.name)) is never due")
        }
        return .set(name: timer.name, due: due, schedule: schedule, body: body)
    }
}
