import MeshAPI
import MeshCore
import MeshModels
import MeshPlacement
import MeshRuns

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal

/// One generated session: the real code of `kind: Agent` and of workers' chats, with a simulated user, model and tools.
///
/// The agent `desk` delegates to `clerk`, which delegates to `intern`. The worker's agent `chat` has the tools of `desk`.
final class ConversationScenario: Scenario, @unchecked Sendable {
    /// The agent that the user talks to.
    enum Kind: CaseIterable {
        case yaml
        case worker
        /// A worker that does not say which call a step serves.
        case oldWorker
    }

    /// These are counted, to show what the seeds have reached.
    enum Event: String, CaseIterable {
        case messages, requests, summaries, recalls, executions, approvals, rejections, retries, rewinds
        case openQuestions = "questions left open"
        case timeouts = "timeouts of once tools"
        case children
        case grandchildren
        case failedChildren = "failed children"
        case canceledChildren = "canceled children"
    }

    /// A toolbox needs an HTTP client. No tool uses it, so its threads stay asleep.
    private static let client = ModelClient(connectionsMax: 1)
    private static let agents = ["desk", "clerk", "intern"]

    let kind: Kind
    /// The worker's step keys and recorded values are those of the Python SDK, or else of the TypeScript SDK.
    let isPython = Scheduler.shared.chance(50)
    let contracts: [JSONValue] = [["name": "chat", "source": "s"]]
    let definitions: [String: ActorDefinition]
    private(set) lazy var model = SimulatedModel(in: self)
    private(set) lazy var tools = SimulatedTools(in: self)
    private(set) lazy var checks = ConversationChecks(in: self)
    private(set) lazy var user = SimulatedUser(in: self)
    unowned let world: World
    private var counts: [Event: Int] = [:]
    private var hasEnded = false

    init(_ kind: Kind, in world: World) {
        self.kind = kind
        self.world = world
        let summarizes = Scheduler.shared.chance(25)
        let agents = Self.agents.indices.map { depth in
            (Self.agents[depth], AgentDefinitions.kind, JSON.encode(Self.document(at: depth, summarizes: summarizes)))
        }
        self.definitions = .init(agents: agents, contracts: self.contracts)
    }

    var agent: String { self.kind == .yaml ? "desk" : "chat" }
    var totals: [(name: String, count: Int)] { Event.allCases.map { ($0.rawValue, self.counts[$0] ?? 0) } }

    var catalog: AgentCatalog {
        let environment = ToolEnvironment(http: Self.client.http, guardian: nil, programsMax: 1)
        let (model, tools) = (self.model, self.tools)
        return AgentCatalog([
            WorkerRegistry.kind: { try WorkerRegistry.agent(from: $0) },
            AgentDefinitions.kind: { compiled in
                var spec = try AgentSpec(compiled: compiled)
                for index in spec.tools.indices where spec.tools[index].agent == nil {
                    spec.tools[index].action = .external(tools)
                }
                return Agent(spec, model: model, tools: environment)
            },
        ])
    }

    func begin() {
        Task {
            await self.user.converse()
            self.hasEnded = true
        }
    }

    func execution(_ id: Int, _ start: NodeFrame.Run, on link: WorkerLink, of worker: SimulatedWorker) -> any Execution
    {
        SimulatedChat(id, start, on: link, of: worker, in: self)
    }

    func observe(_ path: ActorPath, _ state: ActorState) {}
    func judgeIfSettled() -> Bool { self.hasEnded }
    func count(_ event: Event) { self.counts[event, default: 0] += 1 }

    /// Throws once the seed is over, and on a node that has crashed, whose tasks must reach nothing.
    func checkIsAlive() throws {
        let hasCrashed = Scheduler.shared.current.map { $0.engine == nil } ?? false
        if hasCrashed || self.world.isOver || Task.isCancelled { throw CancellationError() }
    }

    func sleep(_ milliseconds: Int) async throws {
        try await Task.sleep(for: .milliseconds(milliseconds))
        try self.checkIsAlive()
    }

    private static func document(at depth: Int, summarizes: Bool) -> JSONValue {
        func webhook(_ tool: PlannedCall.Tool, _ fields: [String: JSONValue]) -> JSONValue {
            let common: [String: JSONValue] = [
                "name": .string(tool.rawValue), "type": "webhook", "url": "http://127.0.0.1:1/", "timeout": 3_600,
                "parameters": ["marker": ["type": "string"], "amount": ["type": "integer"]],
            ]
            return .object(common.merging(fields) { $1 })
        }
        var tools = [
            webhook(.look, [:]), webhook(.pay, ["once": true]), webhook(.wire, ["once": true, "timeout": 1]),
            webhook(.refund, ["requires_approval": "amount > 100"]),
        ]
        if let child = self.agents.dropFirst(depth + 1).first {
            tools.append(["name": "delegate", "type": "agent", "agent": .string(child)])
        }
        let summary: JSONValue = ["strategy": "summary", "keep_turns": 2, "summarize_after": 6]
        return [
            "apiVersion": "meshnode/v1", "kind": "Agent", "metadata": ["name": .string(self.agents[depth])],
            "spec": [
                "model": ["primary": ["provider": "openai_compat", "endpoint": "http://127.0.0.1:1/v1", "model": "m"]],
                "prompts": ["system": .string(depth == 0 ? SimulatedModel.prompt : SimulatedModel.childPrompt)],
                "orchestration": ["max_iterations": 100], "tools": .array(tools),
                "memory": ["conversational": summarizes && depth == 0 ? summary : [:]],
            ],
        ]
    }
}
