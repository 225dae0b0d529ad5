import Foundation
import MeshAPI
import MeshCore
import MeshRuns
import Synchronization
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshRunActors
@testable import MeshServices
@testable import MeshStore

@Suite("Generated sessions", .timeLimit(.minutes(30)))
struct ConversationTests {
    /// `CONVERSATION_SEEDS=FIRST:COUNT` tries others.
    private static let seeds: Range<UInt64> = {
        let given = ProcessInfo.processInfo.environment["CONVERSATION_SEEDS"]?.split(separator: ":").compactMap {
            UInt64($0)
        }
        return given.map { $0[0]..<$0[0] + $0[1] } ?? 0..<16
    }()

    enum Bug: CaseIterable {
        case failureAddsNothing, interruptOnlyCancels, steeringLosesItsText, retryKeepsEarlierExchange

        func plant(in command: inout RunActor.Command, _ entries: inout [[UInt8]]) {
            switch (self, command) {
            case (.failureAddsNothing, .finish(_, let end, _)) where end.status == .failed: entries = []
            case (.interruptOnlyCancels, .interrupt): command = .cancel
            case (.steeringLosesItsText, .record(let attempt, let ordinal, let start, let end, let time))
            where start.kind == .steer:
                var lost = end
                lost.result = nil
                command = .record(attempt: attempt, ordinal: ordinal, start: start, end: lost, milliseconds: time)
            case (.retryKeepsEarlierExchange, .finish(let attempt, var end, let next)):
                end.change?.replaces = nil
                command = .finish(attempt: attempt, end: end, next: next)
            default: break
            }
        }
    }

    @Test("every request is valid, every effect stays known, and no message is lost or doubled", arguments: Self.seeds)
    func generated(seed: UInt64) async throws {
        let problems = try await GeneratedSession.problems(seed: seed, bug: nil)
        #expect(problems == [], "seed \(seed)")
    }

    @Test("a call that the session has renamed is not added again by a later retry")
    func renamedCall() async throws {
        let problems = try await GeneratedSession.problemsOfRetries()
        #expect(problems == [])
    }

    @Test("a planted bug is caught", arguments: Bug.allCases)
    func planted(bug: Bug) async throws {
        for seed in 0..<16 as Range<UInt64> where try await !GeneratedSession.problems(seed: seed, bug: bug).isEmpty {
            return
        }
        Issue.record("no seed has caught \(bug)")
    }
}

/// Takes random actions in one session, and checks the conversation after each.
private struct GeneratedSession {
    private enum Action: CaseIterable { case complete, fail, cancel, crash, interrupt, steer, retry, rewind }

    private struct NoMemory: SessionMemory {
        func forget(runs: Set<String>?, ofSession session: String?, at agent: String, user: EndUser?) {}
        func removeCachedValue(at path: ActorPath) {}
    }

    /// A user's message, and the run that has carried it last.
    private struct Sent {
        var text: String
        var run: String
    }

    let world: ConversationWorld
    let service: AgentService
    let mesh: TestMesh
    var random: RandomSource
    private var count = 0
    /// The messages that the session must have, in order.
    private var expected: [String] = []
    /// The markers that a rewind has removed and that the model need not know.
    private var forgotten: Set<String> = []
    /// A turn that has not completed, with its messages.
    private var unfinished: (run: String, texts: [String])?
    private var log: [String] = []

    static func problems(seed: UInt64, bug: ConversationTests.Bug?) async throws -> [String] {
        let world = ConversationWorld(seed: seed)
        let faults = Faults(tamper: bug.map { bug in { @Sendable in bug.plant(in: &$0, &$1) } }) { number in
            var random = RandomSource(seed: seed << 32 | UInt64(number))
            return Int.random(in: 0..<25, using: &random) == 0 ? Fault.allCases.randomElement(using: &random) : nil
        }
        let memory: JSONValue = seed % 3 == 0 ? ["strategy": "summary", "keep_turns": 2, "summarize_after": 6] : [:]
        try await TestMesh.with([try world.agent(memory: memory)], seed: seed, faults: faults) { service, mesh in
            var session = GeneratedSession(world: world, service: service, mesh: mesh, random: RandomSource(seed: seed))
            for _ in 0..<12 where world.state.withLock({ $0.problems.isEmpty }) {
                session = try await mesh.withDeadline { [session] in
                    var session = session
                    try await session.step()
                    return session
                }
            }
            if world.state.withLock({ !$0.problems.isEmpty }) { world.report("after: \(session.log)") }
        }
        return world.state.withLock { $0.problems }
    }

    /// A turn is canceled inside a tool. Its retry makes a call with the same id and fails, and is retried again.
    static func problemsOfRetries() async throws -> [String] {
        let world = ConversationWorld(seed: 0)
        world.state.withLock { $0.callID = "call_0" }
        try await TestMesh.with([try world.agent(memory: [:])]) { service, mesh in
            var session = GeneratedSession(world: world, service: service, mesh: mesh, random: RandomSource(seed: 0))
            world.state.withLock { $0.plan = ConversationWorld.Plan(pause: .tool) }
            try await session.turn(.cancel)
            for plan in [ConversationWorld.Plan(rounds: 1, fails: true), ConversationWorld.Plan()] {
                world.state.withLock { $0.plan = plan }
                try await session.retry()
                try await session.checkMessages()
            }
        }
        return world.state.withLock { $0.problems }
    }

    init(world: ConversationWorld, service: AgentService, mesh: TestMesh, random: RandomSource) {
        (self.world, self.service, self.mesh, self.random) = (world, service, mesh, random)
    }

    private mutating func step() async throws {
        var action = Action.allCases.randomElement(using: &self.random) ?? .complete
        // Otherwise few sessions would retry anything, and hardly any twice in a row.
        if self.unfinished != nil, Int.random(in: 0..<3, using: &self.random) == 0 { action = .retry }
        var plan = ConversationWorld.Plan(rounds: Int.random(in: 0...4, using: &self.random))
        if [.cancel, .crash, .interrupt, .steer].contains(action) {
            plan.pause = action != .crash && Bool.random(using: &self.random) ? .tool : .model
        }
        plan.fails =
            action == .fail || [.steer, .retry].contains(action) && Int.random(in: 0..<3, using: &self.random) == 0
        self.log.append("\(action)")
        self.world.state.withLock { [plan] in ($0.plan, $0.isPaused) = (plan, false) }
        switch action {
        case .retry: try await self.retry()
        case .rewind: try await self.rewind()
        default: try await self.turn(action)
        }
        self.world.state.withLock { $0.plan = ConversationWorld.Plan() }
        try await self.checkMessages()
        // Otherwise a retry would never follow its run directly.
        if self.unfinished == nil || Bool.random(using: &self.random) { try await self.audit() }
    }

    private mutating func send(_ onBusy: RunStart.OnBusy = .queue) async throws -> Sent {
        self.count += 1
        let text = "<m\(self.count)> " + String(repeating: "word ", count: Int.random(in: 0...40, using: &self.random))
        var start = RunStart(agent: "desk", input: .string(text), session: "s")
        start.onBusy = onBusy
        return Sent(text: text, run: try await self.service.start(start))
    }

    private mutating func turn(_ action: Action) async throws {
        var sent = [try await self.send()]
        let (first, service, world, mesh) = (sent[0].run, self.service, self.world, self.mesh)
        try await eventually {
            guard let record = try await service.record(of: first), record.open != nil else { return true }
            // A stale attempt of the previous run may pause too, and a run that is canceled before it begins adds nothing.
            return record.attempts > 0 && world.state.withLock { $0.isPaused }
        }
        switch action {
        case .cancel: _ = try await service.cancel(first)
        case .crash:
            try await eventually {
                try await mesh.takeAway(SystemPath.run(first))
                return try await service.record(of: first)?.open.map { $0.closing != nil } ?? true
            }
        case .interrupt, .steer:
            for _ in 0..<Int.random(in: 0...2, using: &self.random) {
                sent.append(try await self.send(action == .steer || Bool.random(using: &self.random) ? .steer : .queue))
            }
            sent.append(try await self.send(action == .steer ? .steer : .interrupt))
            if action == .interrupt { _ = try await service.end(of: first) }
        default: break
        }
        world.release()
        var views: [RunView] = []
        for each in sent { views.append(try await service.end(of: each.run).view) }
        for (each, view) in zip(sent, views) {
            let turn = views.first { $0.id == view.joined } ?? view
            if (turn.status, turn.output) != (view.status, view.output) {
                world.report("\(each.text) ends unlike its turn")
            }
            if Self.adds(turn) { self.expected.append(each.text) }
            guard turn.status != .completed, view.joined == nil else { continue }
            self.unfinished = (
                view.id, zip(sent, views).filter { $1.id == view.id || $1.joined == view.id }.map(\.0.text)
            )
        }
    }

    private static func adds(_ run: RunView) -> Bool {
        run.status != .failed || run.steps.contains { $0.kind == "tool" }
    }

    private mutating func retry() async throws {
        guard let (run, texts) = self.unfinished.take() else { return }
        let view = try await self.service.end(of: self.service.retries.retry(run).id).view
        if Self.adds(view) { self.expected += texts.filter { !self.expected.contains($0) } }
        if view.status != .completed { self.unfinished = (view.id, texts) }
    }

    private mutating func rewind() async throws {
        let messages = try await self.messages()
        let questions = messages.indices.filter { messages[$0].chat.role == .user }
        guard let index = questions.suffix(4).randomElement(using: &self.random) else { return }
        let rewind = try await self.service.sessions.rewind(
            "s", of: "desk", before: messages[index].id ?? "", memory: NoMemory())
        if rewind.calls.count != messages[index...].flatMap({ $0.chat.toolCalls ?? [] }).count {
            self.world.report("the rewind does not list its calls")
        }
        for call in rewind.calls where call.name == "read" {
            self.forgotten.insert(try JSON.decode(JSONValue.self, from: call.arguments.utf8)["marker"]?.text ?? "")
        }
        let removed = messages[index...].filter { $0.chat.role == .user }
        self.expected.removeAll { text in removed.contains { $0.chat.content == text } }
        if let run = self.unfinished.take()?.run, removed.contains(where: { $0.run == run }),
            (try? await self.service.retries.retry(run)) != nil
        {
            self.world.report("a rewound run was retried")
        }
    }

    private func messages() async throws -> [SessionMessage] {
        do { return try await self.service.sessions.session("s", of: "desk").messages } catch let error as MeshError
            where error.code == .notFound
        {
            return []
        }
    }

    private func checkMessages() async throws {
        let messages = try await self.messages().map(\.chat)
        let questions = messages.filter { $0.role == .user }.map(\.content)
        if questions != self.expected {
            self.world.report(
                "the session has \(questions.map { $0.prefix(5) }), not \(self.expected.map { $0.prefix(5) })")
        }
        // A call comes again only if a retry has got further with it.
        var progress: [String: Int] = [:]
        for (index, message) in messages.enumerated() {
            for (call, result) in zip(message.toolCalls ?? [], messages[(index + 1)...]) where call.name != "recall" {
                let stage =
                    result.content == CallEntry.notExecuted ? 0 : result.content.hasPrefix("done") ? 2 : 1
                if progress.updateValue(stage, forKey: call.arguments) ?? -1 >= stage {
                    self.world.report("the session has a call twice")
                }
                let marker = try JSON.decode(JSONValue.self, from: call.arguments.utf8)["marker"]?.text ?? ""
                if stage == 2, self.world.state.withLock({ $0.effects[marker] == nil }) {
                    self.world.report("the session has a result for \(marker), which was not executed")
                }
            }
        }
    }

    /// A turn in which the model looks for earlier effects and messages, in its request or with `recall`.
    private mutating func audit() async throws {
        let effects = self.world.state.withLock { $0.effects.keys.sorted { ($0.count, $0) < ($1.count, $1) } }
            .filter { !self.forgotten.contains($0) }
        let older = effects + self.expected.map { String($0.prefix { $0 != " " }) }
        let wanted = effects.suffix(4) + older.shuffled(using: &self.random).prefix(3)
        self.world.state.withLock { $0.wanted = Array(wanted) }
        let sent = try await self.send()
        let view = try await self.service.end(of: sent.run).view
        self.expected.append(sent.text)
        if view.status != .completed { self.world.report("the session is stuck: \(view.error?.message ?? "")") }
        for marker in self.world.state.withLock({ exchange(&$0.missing, with: []) }) {
            self.world.report("the model cannot find \(marker)")
        }
    }
}
