public import MeshAPI
public import MeshDocuments
public import MeshRuns

/// A named function with a contract.
public struct Agent: Sendable {
    public var contract: AgentContract
    public var inputSchema: JSONSchema?
    /// Without the time that a run waits in a queue or for a person.
    public var timeout: Duration?
    /// Runs at once in the whole mesh; further runs wait.
    public var concurrencyMax: Int?
    /// A run counts against `concurrencyMax` also while it waits for a person or sleeps.
    public var holdsSlot: Bool
    package var flowControl: FlowControl?
    package var retention = Retention()
    package var function: @Sendable (RunContext, Attempt) async throws -> JSONValue
    /// The `spec.model` of a `kind: Agent`, which workers may call by the agent's name.
    package var model: (any ChatModel)?
    /// Nil unless it has tools or skills.
    package var tools: (any SharedTools)?
    /// The keys of the definitions that its runs use, other than agents: RAG pipelines and served models.
    package var needs: [String] = []
    /// The agents that a flow calls. Its runs execute beside their workers.
    package var callees: [String] = []
    /// Only if workers execute it.
    var deployment: Deployment?
    package var undoesOnFailure = false
    /// Its guardrails remove text from its answer; see `Concealment`.
    package var isGuarded = false
    /// It has input guardrails.
    package var checksInput = false
    package var hasWorkspace = false
    package var exchangeStyle = ExchangeStyle.remembered
    /// Its runs go to the members that advertise `sandboxField`, if there are any.
    package var needsSandbox = false
    /// Its runs prefer the node that has their workspace's scratch space.
    package var hasScratch = false
    /// One of its sandboxes has a network.
    package var hasNetwork = false

    package static let sandboxField = "mesh.sandbox"

    public init(
        _ contract: AgentContract, inputSchema: JSONSchema? = nil, timeout: Duration? = nil, concurrencyMax: Int? = nil,
        holdsSlot: Bool = false, function: @escaping @Sendable (RunContext) async throws -> JSONValue
    ) {
        self.contract = contract
        self.inputSchema = inputSchema
        self.timeout = timeout
        self.concurrencyMax = concurrencyMax
        self.holdsSlot = holdsSlot
        self.function = { run, _ in try await function(run) }
    }
}

/// What callers can know of an agent.
public struct AgentContract: Codable, Sendable {
    public var name: String
    /// `Agent`, or `Function` if workers execute it.
    public var kind = "Agent"
    public var description = ""
    @Nullable public var namespace: String?
    public var labels: [String: String] = [:]
    @Nullable public var version: String?
    /// JSON Schemas; the empty one accepts any value.
    public var inputSchema: JSONValue = [:]
    public var outputSchema: JSONValue = [:]
    public var streaming = true
    @Nullable public var chunkSchema: JSONValue?
    /// False for a background task, which cannot be called.
    public var invocable = true
    public var tags: [String] = []
    public var tools: [String] = []
    /// False if the agent is no tool of the MCP server.
    public var mcp: Bool?
    /// False if its steps do not show their input and output.
    public var recordsSteps: Bool?
    /// How many workers serve a function now.
    @Nullable public var workers: Int?
    /// Only while its queue is paused.
    public var paused: Bool?
    /// Not encoded, since the SDKs derive `skills` from the other fields.
    package var cardSkills: [CardSkill] = []

    public init(name: String) { self.name = name }

    private enum CodingKeys: String, CodingKey {
        case name, kind, description, namespace, labels, version, streaming, invocable, tags, tools, workers, mcp,
            paused
        case recordsSteps = "record_steps"
        case chunkSchema = "chunk_schema"
        case inputSchema = "input_schema"
        case outputSchema = "output_schema"
    }
}
