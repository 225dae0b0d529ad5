import MeshAPI
import MeshRuns
import MeshWorkers

@testable import MeshJournal

/// A worker's run in memory, and what its retry would do with a step.
struct EarlierRun: Sendable {
    enum Outcome: Sendable { case done, failed, timedOut, canceled, open }

    enum Ending: Sendable {
        /// The function has passed on the error of this step.
        case failed(at: String)
        case raised(AgentError)
        case canceled
        /// Changed code differs at this step.
        case stalled(at: String)
    }

    /// `StepTable.Verdict` without its rows. A step that is `replayed` is a copy, and never reaches the table.
    enum Fate: Sendable { case replayed, recorded, again, anew, outcomeUnknown, new, unsettled }

    struct Step: Sendable {
        var start: StepStart
        var end: StepEnd?
        var inner: [Step] = []
    }

    private(set) var history: RunHistory

    /// - Parameter earlier: the plan from which the run began, if it is a retry itself.
    init(_ steps: [Step], _ ending: Ending, retrying earlier: RetryPlan? = nil) throws {
        var record = RunRecord(agent: "a", fingerprint: "f", created: 1, retention: 2)
        record.code = WorkerVersion(version: nil, source: "s")
        record.lineage = earlier?.lineage(of: "r")
        self.history = RunHistory(id: "r", record: record)
        for copy in earlier?.kept ?? [] { self.add(Step(start: copy.start, end: copy.end)) }
        for row in earlier?.table ?? [] { self.history.apply(.earlier(row)) }
        self.history.apply(.attempt(AttemptStart(number: 1, host: "h", node: "n")))
        for step in steps { self.add(step) }
        var end = RunEnd(status: .failed)
        switch ending {
        case .failed(let key): end.failedStep = key
        case .raised(let error): end.error = error
        case .canceled: end.status = .canceled
        case .stalled(let key):
            let open = """
                {"gates":[],"history":0,"watchers":[],"dispatch":1,"failures":0,"waits":{},"admitted":0,"isParked":true,
                "usage":{"cost":0,"tokens_in":0,"tokens_out":0},"stall":"it differs","stallStep":"\(key)"}
                """
            self.history.record.open = try JSON.decode(OpenRun.self, from: open.utf8)
            return
        }
        self.history.apply(.finished(end))
    }

    private mutating func add(_ step: Step) {
        self.history.apply(.began(step.start))
        for inner in step.inner { self.add(inner) }
        if let end = step.end { self.history.apply(.ended(end)) }
    }

    func plan(_ request: RetryRequest = RetryRequest()) throws -> RetryPlan {
        var request = request
        let run = RunToSettle(self.history)
        request.settled.rows = try request.settlements.map { try $1.row(for: $0, in: run) }
        return try RetryPlan(self.history, request)
    }

    /// The fate of the first step that the retry's function asks for.
    static func fate(of step: Step, in plan: RetryPlan) -> Fate {
        if plan.kept.contains(where: { $0.start.key == step.start.key }) { return .replayed }
        var table = StepTable()
        for copy in plan.kept { table.count(copy.start) }
        for row in plan.table { table.add(row) }
        return self.fate(of: step, in: table)
    }

    static func fate(of step: Step, in table: StepTable) -> Fate {
        var start = step.start
        start.facts?.scope = StepKey.outerKeys(of: step.start.key).last { $0.contains("#") }
        let isInPlace = table.row(at: start.key).map { table.rows[$0].start.digest == start.digest } ?? false
        switch table.verdict(for: StepTable.Request(start: start, isOnce: start.once == true, isInPlace: isInPlace)) {
        case .recorded: return .recorded
        case .again: return .again
        case .anew: return .anew
        case .outcomeUnknown: return .outcomeUnknown
        case .new: return .new
        case .unsettled: return .unsettled
        }
    }
}

extension EarlierRun.Step {
    /// Its name is the last part of its key, without the number.
    private init(_ key: String, _ kind: StepKind, _ action: StepStart.Action, _ outcome: EarlierRun.Outcome) {
        let name = String((key.split(separator: "/").last ?? "").prefix { $0 != "#" })
        var start = StepStart(key: key, kind: kind, name: name, digest: "a", action: action)
        start.facts = StepFacts()
        let error: AgentError? =
            switch outcome {
            case .done, .open: nil
            case .failed: AgentError(.unavailable, "down")
            case .timedOut: AgentError(.stepTimeout, "late")
            case .canceled: AgentError.canceled
            }
        self.init(start: start, end: outcome == .open ? nil : StepEnd(key: key, error: error))
    }

    static func plain(_ key: String, _ outcome: EarlierRun.Outcome = .done) -> Self {
        Self(key, .step, .worker(StepStart.Work(node: "n")), outcome)
    }

    static func once(_ key: String, _ outcome: EarlierRun.Outcome = .done) -> Self {
        Self.plain(key, outcome).changed { $0.start.markOnce() }
    }

    static func child(_ key: String, _ outcome: EarlierRun.Outcome = .done) -> Self {
        Self(key, .agent, .child(StepStart.Child(run: "child")), outcome)
    }

    static func signal(_ key: String) -> Self { Self(key, .signal, .wait, .done) }

    static func question(_ key: String, approved: Bool) -> Self {
        let answer: JSONValue = ["input": .bool(approved)]
        return Self(key, .question, .wait, .done).changed { $0.end?.result = RawJSON(answer) }
    }

    static func undo(of key: String, _ outcome: EarlierRun.Outcome = .done) -> Self {
        Self(WorkerFrame.undoPrefix + key, .undo, .worker(StepStart.Work(node: "n")), outcome)
    }

    static func undo(ofChild key: String, _ outcome: EarlierRun.Outcome = .done) -> Self {
        Self(WorkerFrame.undoPrefix + key, .undo, .child(StepStart.Child(run: "undoing")), outcome)
    }

    /// The step has read its idempotency key, or the child has caused an effect.
    var withEffect: Self { self.changed { $0.end?.hasEffect = true } }
    var withUndo: Self { self.changed { $0.end?.undo = true } }

    func with(input: String) -> Self { self.changed { $0.start.digest = input } }
    /// Its task has seen the failure of this step.
    func after(_ failure: String) -> Self { self.changed { $0.start.facts?.saw = [failure] } }
    func around(_ inner: Self...) -> Self { self.changed { $0.inner = inner } }
    func asTry(of first: String) -> Self { self.changed { $0.start.work?.firstTry = first } }

    private func changed(_ change: (inout Self) -> Void) -> Self {
        var step = self
        change(&step)
        return step
    }
}
