import Foundation
import MeshRuns
import Testing

@testable import Mesh

@Suite("What a run has read below /state")
struct StateChangesTests {
    @Test("a write after a replay builds on what a skipped step has read", arguments: ["", "digest"])
    func skippedRead(base: String) throws {
        var (first, replay) = (StateChanges(), StateChanges())
        first.noteRead(of: "f", base: base)
        replay.replay(first.recordReads(isOutermost: true))
        try replay.set("f", to: Data([1]))
        let again = first.recordReads(isOutermost: true)
        #expect(again.isEmpty)
        #expect(replay.files.mapValues(\.base) == ["f": base])
    }
}
