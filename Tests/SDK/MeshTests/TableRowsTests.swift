import Testing

@testable import Mesh

@Suite("The rows of a table")
struct TableRowsTests {
    private struct Note: Codable, Sendable { var text: String }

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
}
