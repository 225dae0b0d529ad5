import MeshRuns
import MeshWorkers
import Testing

@testable import MeshJournal

@Suite("Changed code on a journal that lacks the start of an interrupted step") struct ReplayCheckTests {
    private func check(_ steps: EarlierRun.Step...) throws -> ReplayCheck {
        let check = ReplayCheck(
            try EarlierRun(steps, .stalled(at: "")).history, for: WorkerVersion(version: nil, source: "changed"))
        try #require(check.isChanged)
        return check
    }

    private func start(_ key: String) -> StepStart { EarlierRun.Step.plain(key).start }

    @Test("the step does not wait for its inner steps, and nor do others once it has begun")
    func innerSteps() throws {
        var check = try self.check(.plain("pay#0/open#0"), .plain("pay#0/card#0/tax#0"))
        #expect(check.timeout(for: self.start("other#0")) != nil)
        #expect(check.timeout(for: self.start("pay#0")) == nil)
        check.noteNewStep(self.start("pay#0"))
        #expect(check.timeout(for: self.start("other#0")) == nil && check.timeout(for: nil) == nil)
        #expect(check.stall(at: self.start("pay#0/new#0"))?.step == "pay#0/open#0")
        check.skip(prefix: "pay#0/open#0")
        #expect(check.timeout(for: self.start("pay#0/card#0")) == nil)
    }

    @Test("the step waits only for the steps that have ended and precede its inner ones")
    func earlierSteps() throws {
        var check = try self.check(.plain("open#0", .open), .plain("quote#0"), .plain("pay#0/tax#0"), .plain("later#0"))
        #expect(check.stall(at: self.start("pay#0"))?.step == "quote#0")
        check.skip(prefix: "quote#0")
        #expect(check.timeout(for: self.start("pay#0")) == nil)
    }

    @Test("a step with a similar key is new")
    func similarKey() throws {
        let check = try self.check(.plain("pay#10/open#0"))
        #expect(check.stall(at: self.start("pay#1"))?.step == "pay#10/open#0")
        #expect(check.timeout(for: self.start("pay#1")) != nil)
    }

    @Test("a step still waits for its approval")
    func approval() throws {
        let check = try self.check(.question("pay#0/approval", approved: false))
        #expect(check.timeout(for: self.start("pay#0")) != nil)
    }
}
