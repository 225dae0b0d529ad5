import MeshAPI
import MeshCore
import MeshModels
import MeshRuns
import Synchronization

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal

/// The model and the tools of a generated session. They follow a plan, and note what is wrong with a request.
///
/// A user's message has a marker such as `<m3>`, and a tool call one such as `<t7>`.
final class ConversationWorld: ChatModel, ExternalTool {
    /// What the model does next.
    struct Plan {
        enum Pause { case model, tool }

        var rounds = 0
        /// After the rounds, a call of the model or of a tool waits until `release`.
        var pause: Pause?
        var fails = false
    }

    struct State {
        var random: RandomSource
        var plan = Plan()
        var isPaused = false
        var callCount = 0
        /// The id that the model gives to every call. Without it, ids are drawn.
        var callID: String?
        /// The markers of the calls that have taken effect, and whether their tool is marked `once`.
        var effects: [String: Bool] = [:]
        /// The markers that the model looks for before it answers, and those that it has not found.
        var wanted: [String] = []
        var missing: [String] = []
        var knowsRoom = false
        var problems: [String] = []
    }

    private static let client = ModelClient(connectionsMax: 1)

    let state: Mutex<State>
    private let limit: Int

    init(seed: UInt64) {
        var random = RandomSource(seed: seed ^ 0x5eed)
        self.limit = [6_000, 12_000, 200_000].randomElement(using: &random) ?? 0
        self.state = Mutex(State(random: random, knowsRoom: seed % 2 == 0))
    }

    func agent(memory: JSONValue) throws -> Agent {
        let tools = ["pay", "read"].map { name -> JSONValue in
            ["name": .string(name), "type": "webhook", "url": "http://127.0.0.1:1/", "once": .bool(name == "pay")]
        }
        let document: JSONValue = [
            "apiVersion": "meshnode/v1", "kind": "Agent", "metadata": ["name": "desk"],
            "spec": [
                "model": ["primary": ["provider": "openai_compat", "endpoint": "http://127.0.0.1:1/v1", "model": "m"]],
                "prompts": ["system": "Help."], "orchestration": ["max_iterations": 100], "tools": .array(tools),
                "memory": ["conversational": memory],
            ],
        ]
        var spec = try AgentSpec(compiled: JSON.encode(document))
        for index in spec.tools.indices { spec.tools[index].action = .external(self) }
        return Agent(spec, model: self, tools: ToolEnvironment(http: Self.client.http, guardian: nil, programsMax: 1))
    }

    func report(_ problem: String) { self.state.withLock { $0.problems.append(problem) } }
    func release() { self.state.withLock { ($0.plan.pause, $0.isPaused) = (nil, false) } }

    private func pause(_ place: Plan.Pause) async throws {
        while self.state.withLock({ state in
            let waits = state.plan.pause == place
            if waits { state.isPaused = true }
            return waits
        }) { try await Task.sleep(for: .milliseconds(2)) }
    }

    func call(_ arguments: JSONValue, idempotencyKey: String, timeout: Duration, using: ToolEnvironment) async throws
        -> String
    {
        let marker = arguments["marker"]?.text ?? ""
        self.state.withLock { state in
            let isOnce = arguments["once"] == true
            if state.effects.updateValue(isOnce, forKey: marker) == true {
                state.problems.append("\(marker) is paid twice")
            }
        }
        if arguments["waits"] == true { try await self.pause(.tool) }
        return "done " + String(repeating: "é. ", count: arguments["size"]?.integer ?? 0)
    }

    func room(for request: ChatRequest) -> Int? { self.state.withLock { $0.knowsRoom ? self.limit : nil } }

    func chat(_ request: ChatRequest, emit: @escaping @Sendable (ChatEvent) -> Void) async throws -> ChatReply {
        guard request.weight <= self.limit else { throw AgentError(.modelContextLength, "too long") }
        guard request.role != "summarizer" else {
            let kind = self.state.withLock { state in
                return Int.random(in: 0..<4, using: &state.random)
            }
            if kind == 0 { throw AgentError(.modelRequestRejected, "no summary") }
            return Self.reply(kind == 1 ? "" : "Work was done.")
        }
        Self.problems(of: request.messages).forEach(self.report)
        if let calls = self.state.withLock({ Self.calls(for: request, &$0) }) { return Self.reply("", calls: calls) }
        try await self.pause(.model)
        if self.state.withLock({ $0.plan.fails }) { throw AgentError(.modelRequestRejected, "no credit") }
        emit(.text("Done."))
        return Self.reply("Done.")
    }

    private static func calls(for request: ChatRequest, _ state: inout State) -> [ToolCall]? {
        let text = request.messages.flatMap { message in
            [message.content] + (message.toolCalls ?? []).filter { $0.name != "recall" }.map(\.arguments)
        }.joined(separator: "\n")
        let queries = request.messages.suffix(2).flatMap { $0.toolCalls ?? [] }.map(\.arguments)
        state.wanted.removeAll(where: text.contains)
        while let marker = state.wanted.first {
            if request.tools.contains(where: { $0.name == "recall" }), !queries.contains(where: { $0.contains(marker) })
            {
                return [ToolCall(id: "", name: "recall", arguments: (["query": .string(marker)] as JSONValue).json)]
            }
            state.missing.append(state.wanted.removeFirst())
        }
        let waits = state.plan.rounds == 0 && state.plan.pause == .tool
        guard state.plan.rounds > 0 || waits else { return nil }
        state.plan.rounds = max(0, state.plan.rounds - 1)
        let count = Int.random(in: 1...3, using: &state.random)
        let waiting = waits ? Int.random(in: 0..<count, using: &state.random) : nil
        return (0..<count).map { index in
            state.callCount += 1
            let isOnce = Bool.random(using: &state.random)
            let arguments: JSONValue = [
                "marker": .string("<t\(state.callCount)>"), "once": .bool(isOnce), "waits": .bool(index == waiting),
                "size": .integer([0, 20, 200, 2_000].randomElement(using: &state.random) ?? 0),
            ]
            // Providers repeat and omit ids.
            let id = ["", "call_0", "id\(state.callCount)"].randomElement(using: &state.random) ?? ""
            return ToolCall(id: state.callID ?? id, name: isOnce ? "pay" : "read", arguments: arguments.json)
        }
    }

    /// What a provider would refuse, and a user's message that comes twice.
    private static func problems(of messages: [ChatMessage]) -> [String] {
        var (problems, open, seen) = ([String](), [String](), Set([""]))
        if messages.map(\.role).prefix(2) != [.system, .user] {
            problems.append("no question follows the system prompt")
        }
        if messages.last?.role == .assistant { problems.append("the request ends with an answer") }
        for message in messages.dropFirst() {
            guard message.role != .tool else {
                if open.isEmpty || open.removeFirst() != message.toolCallID { problems.append("a result has no call") }
                continue
            }
            if !open.isEmpty { problems.append("a call has no result") }
            open = (message.toolCalls ?? []).map(\.id)
            if message.role == .system || message.content.isEmpty && open.isEmpty { problems.append("a stray message") }
            for name in open + (message.content.hasPrefix("<m") ? [message.content] : [])
            where !seen.insert(name).inserted {
                problems.append("'\(name.prefix(12))' comes twice")
            }
        }
        return problems + (open.isEmpty ? [] : ["a call has no result"])
    }

    private static func reply(_ text: String, calls: [ToolCall] = []) -> ChatReply {
        ChatReply(text: text, toolCalls: calls, usage: Usage(tokensIn: 1), provider: "world", model: "m")
    }
}
