import MeshAPI
import MeshRuns
import Testing

@testable import MeshJournal

@Suite("A stored retry by position") struct RetryByPositionTests {
    private static let plan = """
        {"forkedFrom":"first","identity":"i","seed":"s","failedChildren":{"mark":"child"},
        "moved":{"guarded":{"input":["pay#0"]},"free":{}},
        "steps":{"unkept":[{"slot":"0/pay#0","name":"step pay","digest":"d","item":"x"}],"distinct":["step pay"],
        "pools":{"step pay":{"isBlind":false,"isShuffled":true,"hasUniqueDigests":true}},"acceptsDoubt":false},
        "children":{"mark":{"seed":"t","begun":["other"],"steps":{"unkept":[],"distinct":[]}}}}
        """

    private func run(lineage: String) throws -> RunHistory {
        var record = RunRecord(agent: "a", fingerprint: "f", created: 1, retention: 2)
        record.lineage = try JSON.decode(Lineage.self, from: lineage.utf8)
        return RunHistory(id: "r", record: record)
    }

    @Test func keepsItsPlanWhenItIsRewritten() throws {
        let written = JSON.encode(try JSON.decode(Lineage.self, from: Self.plan.utf8))
        let expected = try JSON.decode(JSONValue.self, from: Self.plan.utf8)
        #expect(try JSON.decode(JSONValue.self, from: written).canonical == expected.canonical)
    }

    @Test(arguments: [
        (#"{"identity":"i"}"#, false),
        (#"{"origin":"first","continuedFrom":"first"}"#, false),
        (#"{"begun":["*"]}"#, false),
        (#"{"forkedFrom":"first","hasTable":true,"begun":["mark"],"undone":[]}"#, false),
        (#"{"forkedFrom":"first"}"#, true),
        (#"{"steps":{"unkept":[],"distinct":[]}}"#, true),
        (#"{"moved":{"guarded":{},"free":{}}}"#, true),
        (#"{"children":{"mark":{}}}"#, true),
        (#"{"failedChildren":{"mark":"child"}}"#, true),
        (#"{"undone":["mark"]}"#, true),
        (#"{"begun":["mark"]}"#, true),
    ])
    func isRecognizedByItsLineage(lineage: String, isByPosition: Bool) throws {
        let run = try self.run(lineage: lineage)
        #expect((run.record.stallOfRetryByPosition != nil) == isByPosition)
        #expect(run.hasRecognizableSteps == !isByPosition)
    }

    @Test func undoesAStepInTheSlotInWhichItExecuted() throws {
        var run = try self.run(lineage: Self.plan)
        var moved = StepStart(key: "1/pay#0", kind: .step)
        moved.slot = "0/pay#0"
        run.apply(.began(moved))
        run.apply(.began(StepStart(key: "mail#0", kind: .step)))
        #expect(run.slot(ofUndoByPosition: StepStart(key: "undo:1/pay#0", kind: .undo)) == "undo:0/pay#0")
        #expect(run.slot(ofUndoByPosition: StepStart(key: "undo:mail#0", kind: .undo)) == nil)
    }
}
