internal import MeshAPI
internal import MeshCore
package import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers

/// Gets the permits for one call of a model, and reports how its requests end.
struct PacedCall: ProviderCall {
    /// For how many milliseconds a call outside a durable run queues for its limits, and one with a fallback.
    private static let queueTimeMax = (plain: 60_000.0, withFallback: 1_000.0)

    /// The details of the error of a request that keeps failing while others succeed.
    static let blame: JSONValue = ["request_at_fault": true]
    /// A node's count of its requests without permits starts again after so many milliseconds.
    private static let trafficPeriod = 60_000.0

    private let request: ProviderRequest
    private let capacity: MeshCapacity
    private let step = WaitingStep.current
    private var call: ProviderBudget.Call
    private var history = Outage.History(since: Double(wallClock()))
    /// This call's latest failure.
    private var failure: (trouble: ProviderTrouble, error: AgentError)?
    /// The wait in which its run has parked.
    private var resumed: ProviderWaits.Call?
    private var sending: (since: Double, permit: ProviderBudget.Permit?)?
    /// What accompanies a request: it leaves its gate, and renews its slot.
    private var leaving: Task<Void, Never>?
    private var renewing: Task<Void, Never>?

    init(_ request: ProviderRequest, in capacity: MeshCapacity) {
        self.request = request
        self.capacity = capacity
        let record = self.step?.attempt.record
        let priority = record?.tags?.priority ?? 0
        let waits = record != nil && record?.tags?.failsFast != true && !ChildCall.failsFast
        // Children have a lane of their own, so that a batch does not hold up its owner's other runs either.
        self.call = ProviderBudget.Call(
            id: String(randomID().prefix(12)), node: capacity.engine.mesh.localNode.description,
            lane: "\(priority) \(record?.parent != nil) \(record?.owner ?? "")", priority: priority,
            wait: waits ? Double(request.wait.wholeMilliseconds) : 0, limits: request.limits, tokens: request.tokens,
            outputTokens: request.outputTokens)
        if record?.tags?.isSuspect == true { self.history.first = -1 }
        self.resumed = self.step?.resumed(at: self.gate)
        self.history = self.resumed?.history ?? self.history
    }

    /// The runs at one gate need the same workers, so none waits behind runs that cannot continue.
    private var gate: String {
        let record = self.step?.attempt.record
        let code = (record?.open?.waitsForVersion == true ? record?.code?.name : nil) ?? ""
        let name = digest(self.request.budget, self.call.lane, "\(self.call.wait)", record?.agent ?? "", code)
        return SystemPath.limit(name + ProviderWaits.gateSuffix).description
    }

    func outlastsOutage() async throws -> Bool {
        self.call.wait > 0 ? try await self.capacity.hasAnswered(self.request.address) : false
    }

    /// A run keeps a copy of its agent's definition, but follows the `limits` that the same model has there now.
    private mutating func followLimits() {
        guard let record = self.step?.attempt.record, record.followsLimits,
            let model = self.capacity.engine.agent(record.agent)?.model as? any LimitedModel
        else { return }
        let same = model.demands.filter { $0.budget == self.request.budget }
        // Two roles may have one model with different limits.
        guard let current = same.first, !same.contains(where: { $0.limits == self.call.limits }) else { return }
        self.call.limits = current.limits
    }

    mutating func admit(after pause: Duration) async throws {
        self.followLimits()
        if let limit = self.call.limits?.tokens, self.call.tokens > limit {
            throw AgentError(
                self.request.overflowCode ?? self.request.code,
                "\(self.request.label): the request has about \(self.call.tokens) tokens, which never fit a limit of \(limit) a minute",
                hint: "shorten the input, or raise limits.tokens_per_minute")
        }
        let permit = try await self.permit(after: pause)
        let now = Double(wallClock())
        self.sending = (now, permit)
        self.capacity.change(self.request.budget) { budget in
            if now - budget.traffic.since > Self.trafficPeriod {
                budget.traffic.count = 0
                budget.traffic.since = now
            }
            if permit == nil || !budget.needsPermits { budget.traffic.count += 1 }
        }
    }

    private mutating func permit(after pause: Duration) async throws -> ProviderBudget.Permit? {
        let due = ContinuousClock.now + pause
        let resumed = self.resumed.take()
        var reason = resumed?.reason ?? (pause > .seconds(1) ? self.failure?.trouble.reason : nil)
        if reason == nil {
            if pause > .zero { try await Task.sleep(for: pause) }
            let isPaced = self.call.wait > 0 && self.capacity.change(self.request.budget) { $0.needsPermits }
            guard isPaced || self.call.limits != nil else { return nil }
            let queues = self.step != nil && (!self.request.hasFallback || self.call.wait > 0)
            let limit = self.request.hasFallback ? Self.queueTimeMax.withFallback : Self.queueTimeMax.plain
            let admission = try await queues ? self.ask(within: 0) : self.poll(for: limit)
            guard queues, case .ask(_, _, let cause) = admission else { return try await self.follow(admission) }
            reason = cause
        }
        guard let step = self.step, let reason else { return nil }
        await self.leaving?.value
        var wait = ProviderWaits.Call(
            budget: self.request.budget, gate: self.gate, model: self.request.label, reason: reason,
            limit: self.call.wait, history: self.history)
        wait.words = self.failure?.trouble.words
        let admission: ProviderBudget.Admission
        do {
            defer { self.leaving = step.leave() }
            try await step.enter(wait, isRecorded: resumed != nil)
            try await Task.sleep(until: due)
            admission = try await self.poll(for: 1e15)
        }
        return try await self.follow(admission)
    }

    private func ask(within limit: Double) async throws -> ProviderBudget.Admission {
        let answer = try await self.capacity.ask(self.request.budget) {
            .admit(self.call, self.history, within: limit, $0)
        }
        guard let admission = answer.admission else {
            throw MeshError(.internalError, "a provider's budget gave no answer")
        }
        return admission
    }

    /// Returns `ask` only if the wait would exceed so many milliseconds.
    private mutating func poll(for limit: Double) async throws -> ProviderBudget.Admission {
        let signal = Signal(period: .seconds(5))
        let began = ContinuousClock.now
        let subscription = self.capacity.engine.live.subscribe(to: .provider(call: self.call.id)) { _ in signal.fire() }
        defer { withExtendedLifetime(subscription) {} }
        while true {
            let version = signal.version
            let left = limit - Double((ContinuousClock.now - began).wholeMilliseconds)
            self.followLimits()
            let admission = try await self.ask(within: left)
            guard case .ask(let pause, let expected, _) = admission, expected ?? 0 < left else { return admission }
            let alarm = Task {
                if (try? await Task.sleep(for: .milliseconds(min(pause, left)))) != nil { signal.fire() }
            }
            defer { alarm.cancel() }
            try await signal.wait(after: version)
        }
    }

    private mutating func follow(_ admission: ProviderBudget.Admission) async throws -> ProviderBudget.Permit {
        switch admission {
        case .ask:
            throw AgentError(
                self.request.code, "\(self.request.label): its configured limits are used up",
                hint: "try again later, raise the limits, or make a durable call")
        case .giveUp(let trouble):
            let words = self.step.flatMap { trouble.words(for: $0.attempt.record) }.map { ": \($0)" } ?? ""
            var error =
                self.failure?.error ?? AgentError(trouble.code, "\(self.request.label): \(trouble.cause)\(words)")
            error.message += " (it has served no call for \(ProviderWaits.text(ofTime: self.call.wait)))"
            error.hint = "retry the run when the provider is back, or raise the model's 'wait'"
            throw error
        case .send(let permit, let pause):
            self.sending = (permit.at, permit)
            if self.call.limits?.concurrency != nil {
                self.renewing = Task { [capacity, call, budget = self.request.budget] in
                    while (try? await Task.sleep(for: .milliseconds(LimitMeter.lease / 3))) != nil {
                        _ = try? await capacity.ask(budget) { _ in .renew(call) }
                    }
                }
            }
            // The permit's time counts from the actor's turn, and not from the arrival of its answer.
            let left = min(pause, permit.at - Double(wallClock()))
            if left > 0 { try await Task.sleep(for: .milliseconds(left)) }
            return permit
        }
    }

    mutating func served(tokens: Int?, pause: Duration?) {
        self.capacity.noteAnswer(of: self.request.address)
        StepActivity.current?.noteServed()
        let sent = self.sending?.since ?? 0
        let needsPermits = self.capacity.change(self.request.budget) { budget in
            budget.traffic.servedSent = max(budget.traffic.servedSent, sent)
            if pause != nil { budget.needsPermits = true }
            return budget.needsPermits
        }
        self.end(.served(tokens: tokens, pause: pause.map { Double($0.wholeMilliseconds) }), isNews: needsPermits)
    }

    mutating func failed(_ trouble: ProviderTrouble, with error: AgentError) async throws -> Bool {
        var trouble = trouble
        trouble.audience = self.step.map { ProviderTrouble.audience(of: $0.attempt.record) }
        if trouble.kind != .unreachable { self.capacity.noteAnswer(of: self.request.address) }
        guard trouble.pause ?? 0 < self.call.wait, try await self.outlastsOutage(),
            let report = self.report(.failed(trouble))
        else {
            // The calls that wait make room for this one's next try.
            let isNews = trouble.kind == .limited && trouble.pause ?? 0 <= Self.queueTimeMax.plain
            if isNews { self.capacity.change(self.request.budget) { $0.needsPermits = true } }
            self.end(isNews ? .failed(trouble) : .ended, isNews: isNews)
            return false
        }
        self.capacity.change(self.request.budget) { $0.needsPermits = true }
        let answer = try await self.capacity.ask(self.request.budget) { .report(report, $0) }
        guard let history = answer.history else {
            throw AgentError(
                error.code, error.message + " (this request keeps failing while others succeed)",
                hint: "check its input, and the model server's log", details: Self.blame)
        }
        self.history = history
        self.failure = (trouble, error)
        if let refusal = answer.admission { _ = try await self.follow(refusal) }
        return true
    }

    mutating func end() { self.end(.ended, isNews: false) }

    private mutating func end(_ outcome: ProviderBudget.Report.Outcome, isNews: Bool) {
        guard let report = self.report(outcome),
            isNews || self.call.limits?.concurrency ?? self.call.limits?.tokens != nil
        else { return }
        // The next request must not lose its slot to this report.
        self.call.id = String(randomID().prefix(12))
        self.capacity.engine.tasks.spawn { [capacity, budget = self.request.budget] in
            _ = try? await capacity.ask(budget) { .report(report, $0) }
        }
    }

    private mutating func report(_ outcome: ProviderBudget.Report.Outcome) -> ProviderBudget.Report? {
        self.renewing.take()?.cancel()
        guard let (sent, permit) = self.sending.take() else { return nil }
        self.failure = nil
        return ProviderBudget.Report(
            call: self.call, history: self.history, sent: sent, permit: permit, outcome: outcome)
    }
}

extension RunRequest {
    package mutating func suspectRequests(of earlier: RunHistory) {
        let wasBlamed = earlier.steps.values.contains {
            $0.start.kind != .agent && $0.end?.error?.details == PacedCall.blame
        }
        if wasBlamed { self.tags = self.tags ?? RunTags() }
        self.tags?.isSuspect = wasBlamed ? true : nil
    }
}
