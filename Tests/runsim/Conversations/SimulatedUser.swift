import MeshAPI
import MeshRuns

@testable import MeshEngine
@testable import MeshJournal
@testable import MeshServices

/// Takes random actions in one session, and has the session checked after each.
final class SimulatedUser: @unchecked Sendable {
    /// What happens to a turn while it is open.
    private enum Disturbance: CaseIterable { case cancel, cancelChild, interrupt, steer, queue, crash }

    /// A run, with the markers of the messages that it carries.
    private struct Sent {
        var run: String
        var markers: [String]
        /// The calls that the model has made since its first message.
        var calls: [PlannedCall] = []
        var isCanceled = false
        var isRetry = false
    }

    private static let actionsPerSession = 8

    /// How many actions have begun.
    private(set) var actions = 0
    private(set) var log = ""
    private var messageCount = 0
    private var hasRewound = false
    /// The turns that have not completed.
    private var unfinished: [Sent] = []
    private let client: SessionClient
    private unowned let scenario: ConversationScenario
    private let scheduler = Scheduler.shared

    init(in scenario: ConversationScenario) {
        self.scenario = scenario
        self.client = SessionClient(in: scenario)
    }

    private var checks: ConversationChecks { self.scenario.checks }
    private var model: SimulatedModel { self.scenario.model }

    func converse() async {
        do {
            for _ in 0..<Self.actionsPerSession {
                if !self.unfinished.isEmpty, self.scheduler.chance(50) {
                    try await self.turn(
                        retrying: self.unfinished.remove(at: self.scheduler.pick([0, self.unfinished.count - 1])))
                } else if self.scheduler.chance(20) {
                    try await self.rewind()
                } else {
                    try await self.turn(retrying: nil)
                }
                self.checks.judge(try await self.client.messages().map(\.chat))
                if self.scheduler.chance(20) { try await self.audit() }
            }
            try await self.audit()
            self.checks.judge(try await self.client.messages().map(\.chat))
        } catch {
            self.checks.require(self.scenario.world.isOver, .everyRunEnds, "\(error)")
        }
    }

    /// The pause before an action is longer than the difference between the nodes' clocks.
    private func begin(_ action: String) async throws {
        try await self.scenario.sleep(500)
        self.actions += 1
        self.log += (self.log.isEmpty ? "" : " ") + action
        self.scenario.world.note("* \(action)")
    }

    // MARK: Turns

    private func turn(retrying earlier: Sent?) async throws {
        let scheduler = self.scheduler
        let disturbances = (0..<scheduler.pick([0, 1, 1, 1, 2, 3])).map { _ in
            scheduler.pick(Disturbance.allCases + [.cancel, .interrupt])
        }
        let pauses: [SimulatedModel.Pause?] = [.model, .tool, .tool, .child, .question, .question, .summary, nil, nil]
        let pause =
            disturbances.isEmpty ? nil : scheduler.pick(disturbances[0] == .cancelChild ? [.child, .tool] : pauses)
        let plan = SimulatedModel.Plan(rounds: scheduler.draw(0...2), pause: pause, fails: scheduler.chance(25))
        let words =
            [pause.map { "at \($0)" }, plan.fails ? "fails" : nil].compactMap(\.self) + disturbances.map { "\($0)" }
        try await self.begin("\(earlier == nil ? "turn" : "retry")(\(words.joined(separator: ", ")))")
        self.model.plan = plan
        defer { (self.model.plan, self.model.wanted) = (SimulatedModel.Plan(), []) }
        let known = self.scenario.tools.roots.count
        var sent: [Sent]
        if let earlier { sent = try await self.retry(earlier) } else { sent = [try await self.send(.queue)] }
        guard !sent.isEmpty else { return }
        if pause != nil { try await self.follow(sent[0].run) { self.model.plan.hasReachedPause } }
        for disturbance in disturbances {
            // A run parks after 2 s.
            try await self.scenario.sleep(scheduler.draw(0...scheduler.pick([0, 50, 300, 300, 3_000])))
            try await self.disturb(&sent, by: disturbance)
        }
        try await self.scenario.sleep(scheduler.pick([0, 300]))
        self.model.plan.pause = nil
        for each in sent { try await self.follow(each.run) }
        // With several runs, the user cannot tell whose calls they are.
        if sent.count == 1 { sent[0].calls += self.scenario.tools.roots[known...] }
        try await self.settle(sent)
    }

    private func send(_ onBusy: RunStart.OnBusy) async throws -> Sent {
        self.messageCount += 1
        let marker = "<m\(self.messageCount)>"
        let text = marker + String(repeating: " word", count: self.scheduler.draw(0...40))
        let run = try await self.client.send(text, onBusy)
        self.scenario.world.note("* \(marker) is run \(run)")
        self.scenario.count(.messages)
        return Sent(run: run, markers: [marker])
    }

    /// Returns nothing if a rewind has made the retry impossible.
    private func retry(_ earlier: Sent) async throws -> [Sent] {
        // A model that does not know of an effect would repeat it in other words.
        self.model.wanted = earlier.calls.filter { !$0.effects.isEmpty }.map(\.marker)
        guard let run = try await self.client.retry(earlier.run) else {
            self.checks.require(self.hasRewound, .everyRunEnds, "the retry of \(earlier.run) is refused")
            return []
        }
        self.checks.require(
            self.checks.removed.isDisjoint(with: earlier.markers), .rewinds, "a rewound run was retried")
        self.scenario.world.note("* the retry of \(earlier.run) is run \(run)")
        self.scenario.count(.retries)
        return [Sent(run: run, markers: earlier.markers, calls: earlier.calls, isRetry: true)]
    }

    private func disturb(_ sent: inout [Sent], by disturbance: Disturbance) async throws {
        self.scenario.world.note("* \(disturbance)")
        switch disturbance {
        case .cancel:
            let index = self.scheduler.draw(0...sent.count - 1)
            sent[index].isCanceled = true
            try await self.client.cancel(sent[index].run)
        case .cancelChild:
            guard let child = self.child(of: sent[0].run) else { return }
            self.scenario.count(.canceledChildren)
            try await self.client.cancel(self.scheduler.chance(50) ? self.child(of: child) ?? child : child)
        case .crash: self.scenario.world.strike()
        case .interrupt: sent.append(try await self.send(.interrupt))
        case .steer, .queue:
            for _ in 0..<self.scheduler.draw(1...2) {
                do {
                    sent.append(try await self.send(disturbance == .steer ? .steer : .queue))
                } catch is InputRequired {
                    self.scenario.world.note("* an open question has refused the message")
                }
            }
        }
    }

    private func child(of run: String) -> String? {
        let children = self.client.record(of: run)?.open?.waits.byKey.values.compactMap(\.child).sorted() ?? []
        return children.first { self.client.record(of: $0) != nil }
    }

    /// Answers the run's questions until it has ended, or until the condition holds.
    private func follow(_ run: String, until isEnough: () -> Bool = { false }) async throws {
        try await self.client.wait(for: "run \(run)") {
            guard let open = self.client.record(of: run)?.open, !isEnough() else { return true }
            if let stall = open.stall { throw SessionClient.Stuck(description: "run \(run) stalls: \(stall.reason)") }
            guard open.questions != nil else { return false }
            for question in try await self.client.view(of: run).questions { try await self.answer(question, of: run) }
            return false
        }
    }

    private func answer(_ question: Question, of run: String) async throws {
        guard let call = self.scenario.tools.call(in: question.prompt) else { preconditionFailure(question.prompt) }
        guard !call.holds || !self.model.holds(at: .question) else { return self.scenario.count(.openQuestions) }
        call.isApproved = call.isWelcome
        self.scenario.count(call.isWelcome ? .approvals : .rejections)
        try await self.client.answer(question, of: run, with: Answer(.bool(call.isWelcome), comment: call.marker))
    }

    /// Notes what the runs of a turn, which have all ended, must have added to the session.
    private func settle(_ sent: [Sent]) async throws {
        var views: [RunView] = []
        for each in sent { views.append(try await self.client.view(of: each.run)) }
        let said = try await self.client.messages().map(\.chat).questions
        for (each, view) in zip(sent, views) {
            let turn = views.first { $0.id == view.joined } ?? view
            let isHeard = self.checks.heard.isSuperset(of: each.markers)
            self.checks.require(
                turn.status == view.status && turn.output == view.output, .messages, "\(view.id) ends unlike its turn")
            self.checks.require(view.status != .completed || isHeard, .messages, "no model has seen \(each.markers)")
            if view.status == .failed, let error = view.error {
                let isDue = error.code == SimulatedModel.failure.code || error.has(.attemptsExhausted)
                self.checks.require(isDue, .everyRunEnds, "run \(view.id) has failed: \(error)")
            }
            let hasTools = turn.steps.contains { ["tool", "agent"].contains($0.kind) && $0.copied != true }
            let wasDue = !each.isCanceled || isHeard && !each.isRetry
            let adds = view.status == .completed || hasTools || view.status == .canceled && wasDue
            self.checks.expected += each.markers.filter {
                (adds || said.contains($0)) && !self.checks.expected.contains($0)
            }
            guard view.status != .completed, view.joined == nil else { continue }
            let steering = zip(sent, views).filter { $1.joined == view.id }.flatMap(\.0.markers)
            self.unfinished.append(Sent(run: each.run, markers: each.markers + steering, calls: each.calls))
        }
    }

    // MARK: Rewinds and audits

    private func rewind() async throws {
        let messages = try await self.client.messages()
        let places = Array(messages.indices.filter { ![messages[$0].chat].questions.isEmpty }.suffix(3))
        guard !places.isEmpty else { return }
        let place = self.scheduler.pick(places)
        let removed = messages[place...].map(\.chat)
        try await self.begin("rewind(\(removed.questions[0]))")
        if let rewind = try await self.client.rewind(before: messages[place].id ?? "") {
            let count = removed.flatMap { $0.toolCalls ?? [] }.count
            self.checks.require(rewind.calls.count == count, .rewinds, "the rewind does not list its calls")
        }
        self.scenario.count(.rewinds)
        self.hasRewound = true
        self.checks.removed.formUnion(removed.questions)
        self.checks.expected.removeAll(where: self.checks.removed.contains)
        for marker in removed.results.keys { self.scenario.tools.call(in: marker)?.isRewound = true }
        if self.scheduler.chance(50) { try await self.audit() }
    }

    /// A turn in which the model looks for earlier effects and messages.
    private func audit() async throws {
        try await self.begin("audit")
        let calls = self.scenario.tools.roots.filter { $0.isRewound ? !$0.effects.isEmpty : $0.hasActed }
        let all = calls.map(\.marker) + self.checks.expected
        let older = all.isEmpty ? [] : (0..<2).map { _ in self.scheduler.pick(all) }
        self.model.wanted = (calls.suffix(3) + calls.filter(\.isRewound).suffix(4)).map(\.marker) + older
        let sent = try await self.send(.queue)
        try await self.follow(sent.run)
        try await self.settle([sent])
    }
}
