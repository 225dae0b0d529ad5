import MeshAPI
import MeshRuns

@testable import MeshEngine
@testable import MeshJournal

/// The model of all agents of a generated session. It follows the user's plan.
final class SimulatedModel: ChatModel, @unchecked Sendable {
    /// A place at which a turn waits, so that the user can disturb it there.
    enum Pause { case model, tool, child, question, summary }

    struct Plan {
        var rounds = 0
        var pause: Pause?
        /// The model fails in place of its answer.
        var fails = false
        var hasPlacedPause = false
        var hasReachedPause = false
    }

    static let prompt = "Help."
    static let childPrompt = "Assist."
    static let failure = AgentError("no_credit", "refused as planned")

    var plan = Plan()
    /// The markers that the model looks for, in its request or with `recall`, before it does anything else.
    var wanted: [String] = []
    private let window = Scheduler.shared.pick([9_000, 16_000, 200_000])
    private let statesWindow = Scheduler.shared.chance(50)
    /// Providers repeat and omit the ids of calls. Nil stands for a new id.
    private let ids = Scheduler.shared.pick([["call_0"], ["", "call_0", String?.none]])
    private unowned let scenario: ConversationScenario
    private let scheduler = Scheduler.shared

    init(in scenario: ConversationScenario) { self.scenario = scenario }

    /// Whether the turn must wait at this place, which it has reached.
    func holds(at place: Pause) -> Bool {
        guard self.plan.pause == place else { return false }
        self.plan.hasReachedPause = true
        return true
    }

    func wait(at place: Pause) async throws {
        while self.holds(at: place) { try await self.scenario.sleep(50) }
    }

    func room(for request: ChatRequest) -> Int? { self.statesWindow ? self.window : nil }

    func chat(_ request: ChatRequest, emit: @escaping @Sendable (ChatEvent) -> Void) async throws -> ChatReply {
        try self.scenario.checkIsAlive()
        self.scenario.count(.requests)
        guard request.weight <= self.window else { throw AgentError(.modelContextLength, "too long") }
        guard request.role != "summarizer" else { return try await self.summary() }
        self.scenario.checks.requested(request.messages)
        let isChild = request.messages.first?.content.hasPrefix(Self.childPrompt) == true
        let reply = try await isChild ? self.childReply(to: request) : self.reply(to: request)
        if !reply.text.isEmpty { emit(.text(reply.text)) }
        try await self.scenario.sleep(self.scheduler.draw(0...30))
        return reply
    }

    private func summary() async throws -> ChatReply {
        self.scenario.count(.summaries)
        try await self.wait(at: .summary)
        if self.scheduler.chance(25) { throw Self.failure }
        return ChatReply(self.scheduler.chance(25) ? "" : "Work was done.")
    }

    private func reply(to request: ChatRequest) async throws -> ChatReply {
        if let recall = self.search(in: request) { return ChatReply("", calls: [recall]) }
        if self.plan.rounds > 0 {
            self.plan.rounds -= 1
            return self.reply(calling: self.scenario.tools.planRound(pausingAt: nil))
        }
        if [.tool, .child, .question].contains(self.plan.pause), !exchange(&self.plan.hasPlacedPause, with: true) {
            return self.reply(calling: self.scenario.tools.planRound(pausingAt: self.plan.pause))
        }
        try await self.wait(at: .model)
        if self.plan.fails { throw Self.failure }
        return ChatReply("Done.")
    }

    /// A sub-agent makes the same calls whenever it is started, so a second start repeats their effects.
    private func childReply(to request: ChatRequest) async throws -> ChatReply {
        let task = request.messages.first { $0.role == .user && $0.content.hasPrefix("<t") }
        guard let call = self.scenario.tools.call(in: task?.content ?? "") else {
            throw AgentError("no_task", "the request of a sub-agent lacks its task")
        }
        guard request.messages.count > 2 else {
            self.scenario.count(self.scenario.tools.roots.contains { $0 === call } ? .children : .grandchildren)
            return self.reply(calling: call.inner)
        }
        if call.holds { try await self.wait(at: .child) }
        guard call.fails else { return ChatReply("done \(call.marker)") }
        self.scenario.count(.failedChildren)
        throw Self.failure
    }

    private func reply(calling calls: [PlannedCall]) -> ChatReply {
        let made = calls.map { call in
            let id = self.scheduler.pick(self.ids) ?? "id_" + call.marker.filter(\.isNumber)
            return ToolCall(id: id, name: call.tool.rawValue, arguments: call.arguments.json)
        }
        self.scenario.world.note("the model calls \(made.map { $0.name + $0.arguments })")
        return ChatReply("", calls: made)
    }

    /// Returns a call of `recall` if the request lacks a wanted marker.
    private func search(in request: ChatRequest) -> ToolCall? {
        let texts = request.messages.flatMap { message in
            [message.content] + (message.toolCalls ?? []).filter { $0.name != RecallTool.name }.map(\.arguments)
        }
        let text = texts.joined(separator: "\n")
        self.scenario.checks.heard(text.markers("m"))
        guard !self.wanted.isEmpty else { return nil }
        let shown = Set(text.markers("m") + text.markers("t"))
        let queries = request.messages.suffix(2).flatMap { $0.toolCalls ?? [] }.filter { $0.name == RecallTool.name }
        self.wanted.removeAll(where: shown.contains)
        while let marker = self.wanted.first {
            let arguments = (["query": .string(marker)] as JSONValue).json
            if request.tools.contains(where: { $0.name == RecallTool.name }), queries.first?.arguments != arguments {
                self.scenario.count(.recalls)
                return ToolCall(id: "", name: RecallTool.name, arguments: arguments)
            }
            self.scenario.world.note("the model sees:\n\(text)")
            self.scenario.checks.missed(self.wanted.removeFirst())
        }
        return nil
    }
}

extension ChatReply {
    fileprivate init(_ text: String, calls: [ToolCall] = []) {
        self.init(text: text, toolCalls: calls, usage: Usage(tokensIn: 1), provider: "simulation", model: "m")
    }
}
