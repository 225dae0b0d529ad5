import MeshAPI
import MeshCore
import MeshRuns
import Testing

@testable import MeshJournal

@Suite("A settlement") struct SettlementTests {
    typealias Step = EarlierRun.Step

    private let ship = Step.plain("ship#0", .failed)

    @Test func decidesTheFateOfItsStepAlsoInLaterRetries() throws {
        let around = Step.once("pay#0").around(.child("pay#0/card#0").withEffect)
        let fallback = Step.once("bill#0").after("pay#0")
        let rows: [(what: String, steps: [Step], cause: String)] = [
            ("unknown", [.once("pay#0", .timedOut)], "pay#0"),
            ("failed", [.once("pay#0", .failed)], "pay#0"),
            ("a failure that stands", [.once("pay#0", .failed), fallback, self.ship], "ship#0"),
            ("around an undone child", [around, self.ship, .undo(ofChild: "pay#0/card#0")], "ship#0"),
        ]
        let decisions: [(Settlement, EarlierRun.Fate)] = [(.execute, .again), (.result("receipt"), .recorded)]
        for (what, steps, cause) in rows {
            for (settlement, fate) in decisions {
                var request = RetryRequest()
                request.settlements = ["pay#0": settlement]
                let plan = try EarlierRun(steps, .failed(at: cause)).plan(request)
                let next = try EarlierRun([.plain("boot#0", .failed)], .failed(at: "boot#0"), retrying: plan).plan()
                #expect([plan, next].map { EarlierRun.fate(of: steps[0], in: $0) } == [fate, fate], "\(what)")
            }
        }
    }

    @Test func isRefusedIfThereIsNothingToSettle() throws {
        let buy = Step.plain("buy#0").around(.once("buy#0/pay#0", .timedOut))
        let run = try EarlierRun([buy, .question("ask#0", approved: false), self.ship], .failed(at: "ship#0"))
        let rows: [(key: String, settlement: Settlement, message: String)] = [
            ("buy#0", .execute, "has completed, so there is nothing to settle"),
            ("buy#0/pay#0", .execute, "lies inside step buy#0"),
            ("ask#0", .result(true), "has no effect to settle"),
            ("other#0", .execute, "has no step 'other#0'"),
            ("ship#0", .result(.string(String(repeating: "x", count: 32 << 10))), "at most 32 KiB"),
        ]
        for (key, settlement, message) in rows {
            let error = #expect(throws: MeshError.self) { try settlement.row(for: key, in: RunToSettle(run.history)) }
            #expect(error?.message.contains(message) == true, "\(key)")
        }
    }

    /// The caller must be allowed to answer these questions, and those of these children.
    @Test func answersForTheQuestionsAndChildrenInsideItsStep() throws {
        let (pay, deep) = (Step.once("pay#0", .failed), "pay#0/inner#0/ask#0")
        var onceChild = Step.child("pay#0", .failed)
        onceChild.start.markOnce()
        let rows: [(what: String, step: Step, byResult: [String], byExecution: [String])] = [
            ("no question", pay, [], []),
            ("approved", pay.around(.question("pay#0/ask#0", approved: true)), ["pay#0/ask#0"], ["pay#0/ask#0"]),
            ("rejected", pay.around(.question("pay#0/ask#0", approved: false)), ["pay#0/ask#0"], []),
            ("deeper", pay.around(.plain("pay#0/inner#0").around(.question(deep, approved: false))), [deep], []),
            ("a child inside", pay.around(.child("pay#0/card#0")), ["pay#0/card#0"], ["pay#0/card#0"]),
            ("a child that is resumed", .child("pay#0", .failed), ["pay#0"], []),
            ("a child that is marked once", onceChild, ["pay#0"], ["pay#0"]),
        ]
        for (what, step, byResult, byExecution) in rows {
            let others: [Step] = [.question("ask#0", approved: true), .child("other#0")]
            let run = try RunToSettle(EarlierRun(others + [step], .failed(at: "pay#0")).history)
            let decisions: [(Settlement, [String])] = [(.result("receipt"), byResult), (.execute, byExecution)]
            for (settlement, keys) in decisions {
                let decided = run.steps(decidedBy: try settlement.row(for: "pay#0", in: run))
                #expect(decided.map(\.start.key) == keys, "\(what)")
            }
        }
    }
}
