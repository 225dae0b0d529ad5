import MeshAPI
import Testing

@testable import MeshJournal
@testable import MeshRunActors

@Suite struct BoxedTests {
    private static let ended = RunRecord(agent: "a", fingerprint: "f", created: 1, retention: 2)

    private static var open: RunRecord {
        var record = self.ended
        record.open = OpenRun(gates: .init(all: []), timeout: nil, watchers: ["w"])
        return record
    }

    @Test("a change of a record does not reach its copies")
    func valueSemantics() {
        let original = RunHistory(id: "r", record: Self.open)
        var copy = original
        copy.record.open?.watchers.append("x")
        #expect(copy.record.open?.watchers == ["w", "x"])
        #expect(original.record.open?.watchers == ["w"])
    }

    @Test("an optional can become nil in place, and get a value again")
    func optionals() {
        var record = Self.open
        let taken = record.open.take()
        record.open?.watchers.append("x")
        #expect(record.open == nil)
        record.open = taken
        #expect(record.open?.watchers == ["w"])
    }

    @Test("the stored record has no trace of the box")
    func storedFormat() throws {
        for (record, watchers) in [(Self.ended, JSONValue?.none), (Self.open, .some(["w"]))] {
            let bytes = JSON.encode(record)
            let stored: JSONValue = try JSON.decode(from: bytes)
            #expect(stored.object?.dictionary.keys.contains("open") == (record.open != nil))
            #expect(stored["open"]?["watchers"] == watchers)
            #expect(try JSON.decode(RunRecord.self, from: bytes).open?.watchers == record.open?.watchers)
        }
    }

    @Test("the values that waiting tasks handle stay small")
    func sizes() {
        #expect(MemoryLayout<RunHistory>.size <= 256)
        #expect(MemoryLayout<RunStart>.size <= 512)
        #expect(MemoryLayout<RunActor.Command>.size <= 512)
        #expect(MemoryLayout<RunRecord>.size <= 1_024)
    }
}
