package import MeshAPI

/// Carries out the steps of one execution of a run: in the daemon, in a worker, or directly in a process.
package protocol RunHost: AnyObject, Sendable {
    var id: String { get }
    var agent: String { get }
    var session: String? { get }
    var input: JSONValue { get }
    var variables: [String: JSONValue] { get }
    /// The whole execution must stop, and not just one of its branches.
    var isOver: Bool { get }
    /// Nil in a worker and in a process without a mesh.
    var node: (any NodeRun)? { get }
    /// Nil unless the node checks its replays.
    var replaying: (any ReplayingHost)? { get }

    /// Returns the step's recorded result, or executes `body` and records its result.
    func step<Value: Codable & Sendable>(_ step: StepIdentity, once: Bool, _ body: (RunStep) async throws -> Value)
        async throws -> RunContext.Recorded<Value>
    /// Nil unless the step has been recorded with a result.
    func recordedResult(of key: String) async throws -> JSONValue?
    func call(_ child: ChildCall, as step: StepIdentity) async throws -> JSONValue
    func sleep(for duration: Duration, as step: StepIdentity) async throws
    func ask(_ prompt: String, schema: JSONValue, timeout: Duration?, approvers: Approvers?, as step: StepIdentity)
        async throws -> Answer
    /// Waits for the next signal with this name, and returns its input. After `timeout` it throws `signal_timeout`.
    func receive(_ name: String, timeout: Duration?, as step: StepIdentity) async throws -> JSONValue
    /// These branches have lost a race, so their signals go to the next steps that wait for them, in the same order.
    func returnSignals(below scopes: [String]) async
    /// The index of the branch that has had its last outcome first. It is 0 if the host cannot tell.
    func earliest(of scopes: [String]) async -> Int
    /// Starts a run without a parent, and returns its id. A repeat with the same `id` starts no second run.
    func detach(_ flow: FlowNode, _ input: JSONValue, variables: [String: JSONValue], id: String) async throws -> String
    /// The number of branches in progress has changed by `count`. A function begins as one branch.
    func addBranches(_ count: Int)
    /// Adds to the run's `warnings`.
    func warn(_ message: String, at step: String?) async

    /// False while a node of the last release may replay the run.
    var supportsCurrentFormats: Bool { get }
    /// The keys of those steps that may have taken effect. A host that cannot tell returns all.
    func keysOfEffects(among keys: [String]) async throws -> Set<String>
}

extension RunHost {
    package var node: (any NodeRun)? { nil }

    package var replaying: (any ReplayingHost)? { nil }
    package func addBranches(_ count: Int) {}
    package func warn(_ message: String, at step: String?) async {}

    package var supportsCurrentFormats: Bool { true }
    package func keysOfEffects(among keys: [String]) async throws -> Set<String> { Set(keys) }

    package func earliest(of scopes: [String]) async -> Int { 0 }

    package func receive(_ name: String, timeout: Duration?, as step: StepIdentity) async throws -> JSONValue {
        throw AgentError(.unsupported, "only a run on a mesh can receive signals")
    }
}

/// Takes the chunks and the progress of steps.
package protocol StepOutput: AnyObject, Sendable {
    func chunk(_ text: String, key: String)
    func reset(key: String)
    func progress(_ value: JSONValue, key: String)
    /// Streams a model's reasoning to readers. It is not recorded, and is no part of the step's text.
    func reasoning(_ text: String)
}

extension StepOutput {
    package func reasoning(_ text: String) {}
}

/// What a replay recognizes a step by.
package struct StepIdentity: Sendable {
    package var key: String
    package var kind: StepKind
    package var name: String?
    package var input: JSONValue?
    /// The tool whose call a question asks to approve.
    package var approvedTool: String?
    /// In a flow's `retry`: the keys of the steps that its node has taken before.
    var earlierTries: [String] = []

    package init(key: String, kind: StepKind, name: String?, input: JSONValue?) {
        self.key = key
        self.kind = kind
        self.name = name
        self.input = input
    }

    /// Stored in the journal, to detect code that has diverged.
    package var inputDigest: String? { self.input.map { self.inputDigest(of: $0.canonical) } }

    package func inputDigest(of canonical: String) -> String { String(digest(self.name ?? "", canonical).prefix(12)) }
}

/// The arguments of `RunContext.call`.
package struct ChildCall: Sendable {
    /// Set where a flow has another way if the call fails. The child then does not wait for a model's provider.
    @TaskLocal package static var failsFast = false

    package var agent: String
    package var input: JSONValue
    package var variables: [String: JSONValue]
    package var session: String?
    package var timeout: Duration?
    package var budget: Budget?
    /// A model gets the output, with a note if it was cut off.
    package var isForModel = false
    /// Nobody has chosen `timeout`.
    package var isTimeoutDefault = false
    /// The keys of the call's earlier tries, oldest first. It continues the latest child that they have started.
    package var earlierTries: [String] = []
}
