public import MeshAPI
internal import MeshCore
public import MeshDocuments
public import MeshJournal
internal import MeshRunActors
public import MeshRuns
internal import MeshStore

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
    /// It is a flow or a workflow, or has a chain.
    package var hasFlow = false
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

extension Agent {
    /// The shape of the input. A worker may have the node enforce less, and check the rest itself.
    package var declaredSchema: JSONSchema? {
        guard let declared = self.inputSchema?.json["x-declared"] else { return self.inputSchema }
        return (try? JSONSchema(declared)) ?? self.inputSchema
    }

    /// The rate comes last, so that runs that wait for their key's limit do not hold up the others.
    func gates(at name: String, in engine: Engine) throws(MeshError) -> [Gate] {
        let rate = self.flowControl?.rate
        let key = self.flowControl?.key
        if rate != nil, engine.settings.isEphemeral {
            throw MeshError(
                .invalidArgument, "an ephemeral run cannot wait for the rate of \(name)", hint: "make a durable call")
        }
        let limit = self.concurrencyMax.map {
            Gate(path: SystemPath.limit(name).description, capacity: $0, isKept: self.holdsSlot ? true : nil, key: key)
        }
        let pace = rate.map {
            Gate(path: SystemPath.limit(name, "rate").description, capacity: RateWindow.admittedMax, rate: $0)
        }
        return [limit, pace].compactMap(\.self)
    }
}
