import MeshAPI
import MeshRuns
import Testing

@testable import MeshJournal

@Suite struct StepTableTests {
    /// Without an input, the step hides it.
    private func step(_ key: String, _ input: String?) -> StepStart {
        let name = String(key.trimmingPrefix("1/").prefix { $0 != "#" })
        var start = StepStart(
            key: key, kind: .step, name: name, digest: input, action: .worker(StepStart.Work(node: "n")))
        var facts = StepFacts()
        facts.isHidden = input == nil ? true : nil
        start.facts = facts
        return start
    }

    private func row(_ key: String, _ input: String?, _ outcome: EarlierStep.Outcome, _ traits: EarlierStep.Trait...)
        -> EarlierStep
    {
        EarlierStep(start: self.step(key, input), outcome: outcome, traits: Set(traits))
    }

    @Test func findsAStepByItsNameAndInput() {
        let (paidA, paidB) = (self.row("pay#0", "a", .completed, .effect), self.row("pay#1", "b", .completed, .effect))
        let hidden = self.row("pay#0", nil, .completed, .effect)
        let failed = self.row("pay#0", "a", .failed, .mayStand)
        let cases: [(what: String, rows: [EarlierStep], claimed: Int, input: String?, verdict: StepTable.Verdict)] = [
            ("completed once", [self.row("pay#0", "a", .completed, .effect, .once, .keepsEnd)], 0, "a", .recorded(0)),
            ("completed", [paidA, paidB], 0, "b", .again(1)),
            ("the second of two equal steps", [paidA, self.row("pay#1", "a", .completed, .effect)], 1, "a", .again(1)),
            ("failed", [failed], 0, "a", .again(0)),
            (
                "failed, with a fallback", [failed, self.row("bill#0", "a", .completed, .effect, .missed)], 0, "a",
                .recorded(0)
            ),
            ("unknown", [self.row("pay#0", "a", .unknown, .effect)], 0, "a", .again(0)),
            ("unknown once", [self.row("pay#0", "a", .unknown, .effect, .once)], 0, "a", .outcomeUnknown(0)),
            ("undone", [self.row("pay#0", "a", .undone)], 0, "a", .anew(0)),
            ("beside an effect of another name", [self.row("mail#0", "a", .completed, .effect)], 0, "a", .new),
            ("beside a step without an effect", [self.row("pay#0", "a", .completed)], 0, "c", .new),
            ("beside a claimed effect", [paidA], 1, "c", .new),
            ("beside unclaimed effects", [paidA, paidB], 0, "c", .unsettled([0, 1])),
            ("hidden, and the only one", [hidden], 0, nil, .again(0)),
            (
                "hidden, and the only one, in another task", [self.row("1/pay#0", nil, .completed, .effect)], 0, nil,
                .unsettled([0])
            ),
            ("hidden, and asked for twice", [hidden], 1, nil, .unsettled([0])),
            (
                "hidden among several", [hidden, self.row("pay#1", nil, .completed, .effect)], 0, nil,
                .unsettled([0, 1])
            ),
        ]
        for (what, rows, claimed, input, verdict) in cases {
            var table = StepTable()
            for row in rows { table.add(row) }
            for index in 0..<claimed {
                var start = rows[index].start
                start.facts?.isGuess = input == nil ? true : nil
                table.claim(index, by: start)
            }
            #expect(table.verdict(for: StepTable.Request(start: self.step("pay#7", input))) == verdict, "\(what)")
        }
    }

    @Test func aStepThatIsNowMarkedOnceGetsNoResultThatWasUndone() {
        for (outcome, verdict) in [
            (EarlierStep.Outcome.completed, StepTable.Verdict.recorded(0)), (.undone, .outcomeUnknown(0)),
        ] {
            var table = StepTable()
            var (cart, payment) = (
                self.row("buy#0/cart#0", "a", .completed), self.row("buy#0/cart#0/pay#0", "a", outcome)
            )
            cart.start.facts?.scope = "buy#0"
            payment.start.facts?.scope = "buy#0/cart#0"
            for row in [self.row("buy#0", "a", .completed), cart, payment] { table.add(row) }
            #expect(table.verdict(for: StepTable.Request(start: self.step("buy#0", "a"), isOnce: true)) == verdict)
        }
    }

    @Test func aCallOfAModelThatWasAskedAgainIsUnsettledOnlyBesideAOnceCall() {
        func call(_ answer: String, _ input: String) -> StepStart {
            var start = StepStart(key: answer + "/0", kind: .tool, name: "pay", digest: input)
            start.call = CallLink(CallID(step: answer, index: 0))
            start.facts = StepFacts()
            start.facts?.scope = answer + "/0"
            return start
        }
        let cases: [(traits: Set<EarlierStep.Trait>, input: String, verdict: StepTable.Verdict)] = [
            ([.effect], "a", .again(0)), ([.effect], "b", .new), ([.effect, .once, .keepsEnd], "a", .recorded(0)),
            ([.effect, .once, .keepsEnd], "b", .unsettled([0])),
        ]
        for (traits, input, verdict) in cases {
            var table = StepTable()
            table.add(EarlierStep(start: call("model#0", "a"), outcome: .completed, traits: traits))
            #expect(table.verdict(for: StepTable.Request(start: call("model#1", input))) == verdict)
        }
    }

    @Test func matchingByInputSettlesOnlyVisibleInputs() {
        for (input, verdict) in [("a", StepTable.Verdict.new), (String?.none, .unsettled([0]))] {
            var table = StepTable()
            table.add(self.row("pay#0", input, .completed, .effect))
            let request = StepTable.Request(start: self.step("pay#7", "c"), differsByInput: true)
            #expect(table.verdict(for: request) == verdict)
        }
    }
}
