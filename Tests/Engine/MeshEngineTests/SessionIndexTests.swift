import MeshAPI
import MeshRunActors
import Testing

@testable import MeshEngine

@Suite struct SessionIndexTests {
    private static let everyone = SessionFilter(agent: nil, owner: nil, user: nil, text: nil)

    private static func page(of count: Int) throws -> SessionIndex.Page {
        let json = """
            {"agent": "a", "session": "s", "owner": null, "user": null, "title": null, "updated": "", "exchanges": 1,
             "open": 0, "usage": {"tokens_in": 0, "tokens_out": 0, "cost": 0}}
            """
        let match = SessionIndex.Match(position: "1-a", entry: try JSON.decode(SessionEntry.self, from: json.utf8))
        return SessionIndex.Page(matches: Array(repeating: match, count: count), horizon: "1-a")
    }

    @Test("a page of sessions reads a few times its size, however many sessions there are", arguments: [51, 1_001])
    func readsItsShare(wanted: Int) throws {
        let kept = min(wanted, 256)
        var query = SessionIndex(filter: Self.everyone, after: nil, wanting: wanted)
        #expect(kept...8 * kept ~= 64 * query.entriesPerPartition(of: 64))
        query.advance(past: try Self.page(of: kept), wanting: wanted)
        #expect(kept...8 * kept ~= 64 * query.entriesPerPartition(of: 64))
        #expect(query.after == "1-a")
    }

    @Test("a search reads as much as it may, and so does a round after one with too few matches")
    func widens() throws {
        let ann = SessionFilter(agent: nil, owner: nil, user: "ann", text: nil)
        #expect(SessionIndex(filter: ann, after: nil, wanting: 51).entriesPerPartition(of: 64) == 64)
        var query = SessionIndex(filter: Self.everyone, after: nil, wanting: 51)
        query.advance(past: try Self.page(of: 3), wanting: 51)
        #expect(query.entriesPerPartition(of: 64) == 64)
    }
}
