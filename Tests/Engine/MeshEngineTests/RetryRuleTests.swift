import MeshAPI
import MeshRuns
import Testing

@testable import MeshJournal

/// The tables of docs/reference/retries.md, from a run's journal to the fate of a step in its retry.
@Suite("The rule of retries") struct RetryRuleTests {
    typealias Step = EarlierRun.Step
    typealias Fate = EarlierRun.Fate

    /// The step whose error ends a run, unless a test says otherwise.
    private let ship = Step.plain("ship#0", .failed)

    private func plan(
        _ steps: [Step], _ ending: EarlierRun.Ending = .failed(at: "ship#0"), _ request: RetryRequest = RetryRequest()
    ) throws -> RetryPlan {
        try EarlierRun(steps, ending).plan(request)
    }

    private func fates(of steps: Step..., in plan: RetryPlan) -> [Fate] {
        steps.map { EarlierRun.fate(of: $0, in: plan) }
    }

    // MARK: Recognizing a step

    @Test func theStepsBeforeTheFailureAreReplayed() throws {
        let steps: [Step] = [
            .plain("look#0"), .once("pay#0"), .child("bill#0"), .signal("go#0"), .question("ask#0", approved: true),
            .question("ask#1", approved: false),
        ]
        let plan = try self.plan(steps + [self.ship])
        #expect(steps.map { EarlierRun.fate(of: $0, in: plan) } == steps.map { _ in Fate.replayed })
    }

    @Test func theStepThatHasEndedTheRunExecutesUnlessThatCouldRepeatItsEffect() throws {
        let rows: [(outcome: EarlierRun.Outcome, plain: Fate, once: Fate)] = [
            (.failed, .again, .again), (.timedOut, .again, .outcomeUnknown), (.canceled, .again, .outcomeUnknown),
            (.open, .again, .outcomeUnknown),
        ]
        for row in rows {
            let ending: EarlierRun.Ending = [.canceled, .open].contains(row.outcome) ? .canceled : .failed(at: "pay#0")
            let kinds: [(Step, Fate)] = [
                (.plain("pay#0", row.outcome), row.plain), (.once("pay#0", row.outcome), row.once),
                (.child("pay#0", row.outcome), .again),
            ]
            for (step, fate) in kinds {
                let plan = try self.plan([step], ending)
                #expect(self.fates(of: step, in: plan) == [fate], "\(row.outcome) \(step.start.action)")
            }
        }
    }

    @Test func aKnownFailureDoesNotClearAnEarlierTryWithAnUnknownOutcome() throws {
        let tries: [Step] = [.once("pay#0", .timedOut), .once("pay#0~1", .failed).asTry(of: "pay#0")]
        let plan = try self.plan(tries, .failed(at: "pay#0~1"))
        #expect(self.fates(of: tries[0], in: plan) == [.outcomeUnknown])
    }

    @Test func afterThePathsHavePartedAStepIsFoundByItsNameAndInput() throws {
        let rows: [(what: String, step: Step, sameInput: Fate, otherInput: Fate)] = [
            ("completed", .plain("pay#0"), .again, .new),
            ("completed, with its key read", .plain("pay#0").withEffect, .again, .unsettled),
            ("completed once", .once("pay#0"), .recorded, .unsettled),
            ("completed in another task", .plain("1/pay#0"), .recorded, .new),
            ("a child", .child("pay#0"), .again, .new),
            ("a child with an effect", .child("pay#0").withEffect, .recorded, .unsettled),
            ("a failed child with an effect", .child("pay#0", .failed).withEffect, .again, .unsettled),
            ("failed", .plain("pay#0", .failed), .again, .new),
            ("failed once", .once("pay#0", .failed), .again, .new),
            ("unknown", .plain("pay#0", .timedOut), .again, .unsettled),
            ("unknown once", .once("pay#0", .timedOut), .outcomeUnknown, .unsettled),
            ("a question", .question("ask#0", approved: true), .again, .new),
        ]
        for (what, step, sameInput, otherInput) in rows {
            let plan = try self.plan([self.ship, step.after("ship#0")])
            let fates = self.fates(of: step, step.with(input: "b"), .once("renamed#0"), in: plan)
            #expect(fates == [sameInput, otherInput, .new], "\(what)")
        }
    }

    // MARK: Failures that stand

    @Test func aFailureStandsIfTheCodeHasDealtWithIt() throws {
        let pay = Step.plain("pay#0", .failed)
        let (note, fallback) = (Step.plain("note#0").after("pay#0"), Step.once("bill#0").after("pay#0"))
        let (atShip, own) = (EarlierRun.Ending.failed(at: "ship#0"), EarlierRun.Ending.raised(AgentError.canceled))
        let (late, lastShip) = ([self.ship, pay.after("ship#0")], self.ship.after("pay#0"))
        let rows: [(what: String, steps: [Step], ending: EarlierRun.Ending, fate: Fate)] = [
            ("earlier, and then a step that is kept", [pay, note, self.ship], atShip, .replayed),
            ("earlier, and then an effect", [pay, fallback, self.ship], atShip, .replayed),
            ("earlier, and then only the last failure", [pay, lastShip], atShip, .again),
            ("an own error after a step that is kept", [pay, note], own, .replayed),
            ("an own error at once", [pay], own, .again),
            ("later, and then nothing", late, atShip, .again),
            ("later, and then no effect", late + [note], atShip, .again),
            ("later, and then a fallback", late + [fallback], atShip, .recorded),
            ("later, and then the same step", late + [Step.plain("pay#1").after("pay#0")], atShip, .recorded),
            (
                "later, and then the next item", late + [Step.once("pay#1").with(input: "b").after("pay#0")], atShip,
                .again
            ),
            ("the error that has ended the run", [pay, fallback], .failed(at: "pay#0"), .again),
        ]
        for (what, steps, ending, fate) in rows {
            let plan = try self.plan(steps, ending)
            #expect(self.fates(of: pay, in: plan) == [fate], "\(what)")
            #expect(plan.standing.map(\.start.key) == (fate == .again ? [] : ["pay#0"]), "\(what)")
        }
    }

    // MARK: Undone effects

    @Test func anUndoneStepExecutesWithANewKey() throws {
        let (pay, child) = (Step.once("pay#0"), Step.child("pay#0").withEffect)
        let secondUndo = Step.undo(of: "pay#0~1").asTry(of: "undo:pay#0")
        let tries: [Step] = [.once("pay#0", .failed), .once("pay#0~1").asTry(of: "pay#0")]
        let rows: [(what: String, steps: [Step], undos: [Step], fate: Fate)] = [
            ("undone", [pay], [.undo(of: "pay#0")], .anew),
            ("its undo has failed", [pay], [.undo(of: "pay#0", .failed)], .replayed),
            ("undone at the second try", [pay], [.undo(of: "pay#0", .failed), secondUndo], .anew),
            ("its second try was undone", tries, [.undo(of: "pay#0~1")], .anew),
            ("a later step was undone", [pay, .once("mail#0")], [.undo(of: "mail#0")], .replayed),
            ("a child", [child], [.undo(ofChild: "pay#0")], .anew),
            ("a child whose undo has only begun", [child], [.undo(ofChild: "pay#0", .failed)], .anew),
        ]
        for (what, steps, undos, fate) in rows {
            let plan = try self.plan(steps + [self.ship] + undos)
            #expect(self.fates(of: steps[0], in: plan) == [fate], "\(what)")
        }
    }

    @Test func anUndoneStepIsNoEffectAndTakesItsInnerStepsWithIt() throws {
        let (pay, approval) = (Step.once("buy#0/pay#0"), Step.question("buy#0/approval", approved: true))
        let buy = Step.once("buy#0").around(approval, pay)
        let plan = try self.plan([buy, self.ship, .undo(of: "buy#0")])
        #expect(self.fates(of: buy, approval, pay, buy.with(input: "b"), in: plan) == [.anew, .anew, .anew, .new])
    }

    @Test(arguments: ["buy#0/pay#0", "buy#0/cart#0/pay#0"], [false, true])
    func aStepAroundAnUndoneOneNeverGetsItsRecordedEnd(key: String, isChild: Bool) throws {
        let pay = isChild ? Step.child(key).withEffect : Step.once(key)
        let undo = isChild ? Step.undo(ofChild: key) : Step.undo(of: key)
        let inner = key.contains("cart") ? Step.plain("buy#0/cart#0").around(pay) : pay
        let (mail, rejection) = (Step.once("buy#0/mail#0"), Step.question("buy#0/ask#0", approved: false))
        let rows: [(what: String, outer: Step, fate: Fate)] = [
            ("completed", .plain("buy#0"), .again), ("completed once", .once("buy#0"), .outcomeUnknown),
            ("failed", .plain("buy#0", .failed), .again), ("failed once", .once("buy#0", .failed), .again),
            ("unknown once", .once("buy#0", .timedOut), .outcomeUnknown),
        ]
        for (what, outer, fate) in rows {
            let note = outer.end?.error == nil ? Step.plain("note#0") : Step.plain("note#0").after("buy#0")
            let plan = try self.plan([outer.around(mail, rejection, inner), note, self.ship, undo])
            let expected: [Fate] = [fate, .anew, .replayed, .replayed]
            #expect(self.fates(of: outer, pay, mail, rejection, in: plan) == expected, "\(what)")
            // A retry that fails before it reaches the step must pass all of this on.
            let next = try EarlierRun([.plain("boot#0", .failed)], .failed(at: "boot#0"), retrying: plan).plan()
            #expect(self.fates(of: outer, pay, mail, rejection, in: next) == expected, "\(what), in the next retry")
        }
    }

    @Test func anUndoneChildStartsAgainAndKeepsTheEffectsThatHadNoUndo() throws {
        var request = RetryRequest()
        request.restarts = true
        let (look, mail, pay) = (Step.plain("look#0"), Step.once("mail#0"), Step.once("pay#0"))
        let plan = try self.plan([look, mail, pay, .undo(of: "pay#0")], .canceled, request)
        #expect(self.fates(of: look, mail, pay, in: plan) == [.again, .recorded, .anew])
    }

    // MARK: Approvals and signals

    @Test func anApprovalCoversOneExecution() throws {
        let approval = Step.question("pay#0/approval", approved: true)
        let rows: [(outcome: EarlierRun.Outcome, fate: Fate)] = [
            (.done, .recorded), (.failed, .again), (.timedOut, .outcomeUnknown),
        ]
        for (outcome, fate) in rows {
            let pay = Step.plain("pay#0", outcome)
            let plan = try self.plan([self.ship, pay.after("ship#0").around(approval)])
            #expect(self.fates(of: pay, in: plan) == [fate], "\(outcome)")
        }
    }

    @Test func aSignalIsReceivedAgainUnlessItWasInvalid() throws {
        let signal = Step.signal("go#0")
        let repeated = try self.plan([self.ship, signal.after("ship#0")])
        #expect(repeated.signals.map(\.name) == ["go"])
        let invalid = try self.plan([signal], .raised(AgentError(.invalidInput, "not a number")))
        let forked = try self.plan([signal, self.ship], .failed(at: "ship#0"), RetryRequest(forkingFrom: "go#0"))
        for plan in [invalid, forked] {
            #expect(self.fates(of: signal, in: plan) == [.new])
            #expect(plan.signals.isEmpty)
        }
    }

    // MARK: Changed code, chains, forks and expired children

    @Test func changedCodeIsRetriedFromTheStepThatDiffers() throws {
        let (first, look, pay) = (Step.plain("first#0"), Step.plain("look#0"), Step.once("pay#0"))
        let ask = Step.question("ask#0", approved: true)
        let rows: [(accepts: Bool, fates: [Fate])] = [
            (false, [.replayed, .again, .again, .recorded]), (true, [.replayed, .replayed, .replayed, .replayed]),
        ]
        for (accepts, fates) in rows {
            let request = RetryRequest(acceptsChanges: accepts)
            let plan = try self.plan([first, look, ask, pay], .stalled(at: "look#0"), request)
            #expect(self.fates(of: first, look, ask, pay, in: plan) == fates)
        }
    }

    @Test func anUnclaimedEffectLastsThroughAChainOfRetries() throws {
        let pay = Step.once("pay#0")
        var plan = try self.plan([self.ship, pay.after("ship#0")])
        var ship = self.ship
        ship.start.facts?.claims = "ship#0"
        for _ in 0..<3 {
            plan = try EarlierRun([ship], .failed(at: "ship#0"), retrying: plan).plan()
            #expect(self.fates(of: ship, pay, pay.with(input: "b"), in: plan) == [.again, .recorded, .unsettled])
        }
    }

    @Test func aForkKeepsOnlyTheEarlierStepsThatWereNotUndone() throws {
        let (pay, mail, bill) = (Step.once("pay#0").withUndo, Step.once("mail#0"), Step.once("bill#0", .timedOut))
        let rows: [(what: String, undos: [Step], byAncestor: Bool, fate: Fate)] = [
            ("not undone", [], false, .replayed), ("undone", [.undo(of: "pay#0")], false, .anew),
            ("undone by an ancestor", [], true, .anew),
        ]
        for (what, undos, byAncestor, fate) in rows {
            var request = RetryRequest(forkingFrom: "mail#0")
            request.isUndoneByAncestor = byAncestor
            let plan = try self.plan([pay, mail, bill] + undos, .failed(at: "bill#0"), request)
            #expect(self.fates(of: pay, mail, bill, in: plan) == [fate, .new, .new], "\(what)")
        }
    }

    @Test func anExpiredChildKnowsItsEffectsFromItsOutline() throws {
        let steps: [Step] = [.plain("look#0"), .plain("book#0").withEffect, .once("pay#0"), .once("mail#0")]
        let run = try EarlierRun(steps + [self.ship, .undo(of: "mail#0")], .failed(at: "ship#0"))
        let outline = try #require(ChildOutline(of: run.history))
        var table = StepTable()
        for row in outline.rows { table.add(row) }
        let fates = (steps + [steps[2].with(input: "b")]).map { EarlierRun.fate(of: $0, in: table) }
        #expect(fates == [.new, .again, .outcomeUnknown, .anew, .unsettled])
    }

    @Test(arguments: [false, true]) func theFailureOfAModelsCallHasNoFallback(isCall: Bool) throws {
        var pay = Step.child("pay#0", .canceled)
        if isCall { pay.start.call = CallLink(CallID(step: "model#0", index: 0)) }
        let row = try #require(try self.plan([pay], .canceled).table.first { $0.start.key == "pay#0" })
        #expect(row.has(.mayStand) == !isCall)
    }

    @Test func aHandledFailureBehindAStallStands() throws {
        let card = Step.once("pay#0", .failed)
        var inTool = Step.once("tool#0/pay#0", .failed)
        inTool.start.call = CallLink(CallID(step: "model#0", index: 0), isPart: true)
        let cases = [
            (card, Step.once("invoice#0")), (card, Step.once("pay#1").with(input: "b")),
            (inTool, Step.once("tool#0/invoice#0")),
        ]
        for (failed, fallback) in cases {
            let plan = try self.plan(
                [.plain("look#0"), failed, fallback.after(failed.start.key)], .stalled(at: "look#0"))
            let row = try #require(plan.table.first { $0.start.key == failed.start.key })
            #expect(row.has(.keepsEnd), "\(fallback.start.key)")
        }
    }

    @Test func aFailureStandsOnIfARetryEndsBeforeItsFallback() throws {
        let (look, card) = (Step.plain("look#0"), Step.once("card#0", .failed))
        let first = try self.plan([look, card, .once("invoice#0").after("card#0")], .stalled(at: "look#0"))
        var stood = card
        stood.start.copy = .exact
        let asking = Step.plain("ask#0", .canceled).after("card#0")
        let second = try EarlierRun([look, stood, asking], .canceled, retrying: first).plan()
        #expect(self.fates(of: card, in: second) == [.replayed])
    }

    @Test func aChildLeavesNoOutlineAfterAFallbackOrManyEffects() throws {
        let fallback: [Step] = [.plain("pay#0", .failed), .once("bill#0").after("pay#0")]
        for steps in [fallback, (0..<200).map { Step.once("pay#\($0)") }] {
            let run = try EarlierRun(steps + [self.ship], .failed(at: "ship#0"))
            #expect(ChildOutline(of: run.history) == nil)
        }
    }
}
