import Testing

@testable import Mesh

@Suite("The rows of a table")
struct TableRowsTests {
    private struct Note: Codable, Sendable { var text: String }
    private struct Item: Codable, Sendable {
        var id: Int
        var text: String
    }

    private func table<Value: Codable & Sendable>(of _: Value.Type) -> TableRows<String, Value> {
        let turn = TurnRows(
            path: "/notes/a", message: "m", version: "2", newerVersions: NewerVersions(all: ["3"], compatible: ["3"]),
            link: ActivationLink())
        return TableRows(table: ActorTable<String, Value>("notes"), isDeclared: true, turn: turn)
    }

    @Test("a table declares its migration, whose error names the table and the row")
    func failedMigration() {
        let table = ActorTable<String, Note>("notes") { _, _ in throw ActorRefusal("odd", "no amount") }
        #expect(table.contract["migrates"]?.bool == true)
        let rows = TableRows(table: table, isDeclared: true, turn: self.table(of: Note.self).turn)
        let error = #expect(throws: AgentError.self) { try rows.value(of: ["key": "a", "value": 1, "version": "1"]) }
        #expect(error?.message == #"migrate has failed for the row "a" in 'notes' of /notes/a: no amount"#)
    }

    @Test("a put keeps the unknown fields and the newer version of a row that the turn has read")
    func safeRollback() throws {
        let turn = TurnRows(
            path: "/notes/a", message: "m", version: "2", newerVersions: NewerVersions(all: ["3"], compatible: ["3"]),
            link: ActivationLink())
        let rows = TableRows(table: ActorTable<String, Note>("notes"), isDeclared: true, turn: turn)
        var note = try rows.value(of: ["key": "a", "value": ["text": "old", "color": "red"], "version": "3"])
        note.text = "new"
        try rows.put("a", note)
        let kept = try #require(turn.written("a", in: "notes"))
        #expect(kept["value"]?["text"]?.string == "new")
        #expect(kept["value"]?["color"]?.string == "red")
        #expect(kept["version"]?.string == "3")

        try rows.delete("a")
        try rows.put("a", note)
        let replaced = try #require(turn.written("a", in: "notes"))
        #expect(replaced["value"]?["color"]?.string == nil)
        #expect(replaced["version"]?.string == "2")
    }

    @Test("unknown fields and the newer version move with a value to another key", arguments: [true, false])
    func moved(deletesFirst: Bool) throws {
        let rows = self.table(of: Note.self)
        let note = try rows.value(of: ["key": "a", "value": ["text": "old", "color": "red"], "version": "3"])
        if deletesFirst { try rows.delete("a") }
        try rows.put("other", Note(text: "new"))
        try rows.put("b", note)
        if !deletesFirst {
            _ = try rows.value(of: try #require(rows.turn.written("b", in: "notes")))
            try rows.delete("a")
        }
        let moved = try #require(rows.turn.written("b", in: "notes"))
        #expect(moved["value"]?["color"]?.string == "red" && moved["version"]?.string == "3")
        let other = try #require(rows.turn.written("other", in: "notes"))
        #expect(other["value"]?["color"]?.string == nil && other["version"]?.string == "2")
    }

    @Test("a value with an id may change as it moves") func movedAndChanged() throws {
        let rows = self.table(of: Item.self)
        var item = try rows.value(of: ["key": "a", "value": ["id": 1, "text": "old", "color": "red"], "version": "3"])
        item.text = "new"
        try rows.delete("a")
        try rows.put("b", item)
        let moved = try #require(rows.turn.written("b", in: "notes")?["value"])
        #expect(moved["text"]?.string == "new" && moved["color"]?.string == "red")
    }

    @Test("a row that comes to equal a deleted one keeps its own unknown fields") func equalByChance() throws {
        let rows = self.table(of: Note.self)
        _ = try rows.value(of: ["key": "a", "value": ["text": "done", "color": "red"], "version": "3"])
        _ = try rows.value(of: ["key": "b", "value": ["text": "open", "color": "blue"], "version": "3"])
        try rows.delete("a")
        try rows.put("b", Note(text: "done"))
        #expect(rows.turn.written("b", in: "notes")?["value"]?["color"]?.string == "blue")
    }

    @Test("equal rows that move one after the other keep their own fields", arguments: [true, false])
    func twinsInTurn(deletesFirst: Bool) throws {
        let rows = self.table(of: Note.self)
        let note = try rows.value(of: ["key": "a", "value": ["text": "same"], "version": "2"])
        _ = try rows.value(of: ["key": "b", "value": ["text": "same", "color": "red"], "version": "3"])
        for (old, new) in [("a", "c"), ("b", "d")] {
            if deletesFirst { try rows.delete(old) }
            try rows.put(new, note)
            if !deletesFirst { try rows.delete(old) }
        }
        #expect(rows.turn.written("c", in: "notes")?["value"]?["color"]?.string == nil)
        #expect(rows.turn.written("d", in: "notes")?["value"]?["color"]?.string == "red")
    }

    @Test("deleted rows with the same id are told apart by their contents") func sharedID() throws {
        let rows = self.table(of: Item.self)
        _ = try rows.value(of: ["key": "a", "value": ["id": 1, "text": "x", "color": "red"], "version": "3"])
        let item = try rows.value(of: ["key": "b", "value": ["id": 1, "text": "y", "color": "blue"], "version": "3"])
        try rows.delete("a")
        try rows.delete("b")
        try rows.put("c", item)
        #expect(rows.turn.written("c", in: "notes")?["value"]?["color"]?.string == "blue")
    }

    @Test("a move fails if two deleted rows differ only in their unknown fields", arguments: [true, false])
    func twins(isOneKnown: Bool) throws {
        let rows = self.table(of: Note.self)
        let note = try rows.value(of: ["key": "a", "value": ["text": "same", "color": "red"], "version": "3"])
        let twin: ExactJSON = isOneKnown ? ["text": "same"] : ["text": "same", "color": "blue"]
        _ = try rows.value(of: ["key": "b", "value": twin, "version": "3"])
        try rows.delete("a")
        try rows.delete("b")
        #expect(throws: AgentError.self) { try rows.put("c", note) }
    }
}
