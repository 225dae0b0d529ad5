public import MeshAPI
internal import MeshDocuments
public import MeshRuns
internal import Synchronization

/// A composition of agents, as a typed value. It is itself an agent, and has the written form of a `kind: Flow`.
///
/// ```swift
/// let polish = Flow(Writer()).then(Editor()).fallback(to: Apology()).named("polish")
/// let text = try await AgentSystem().ask(polish, "tides")
/// print(try polish.yaml)
/// ```
///
/// Nothing runs while a flow is built. A mistake, such as a race of one flow or an expression that does not parse, is
/// thrown when the flow is run, encoded or attached.
public struct Flow<Input: Codable & Sendable, Output: Codable & Sendable>: Agent {
    /// Checking parses every expression again, so it is done once.
    private final class Verdict: Sendable {
        let result = Mutex<Result<FlowNode, AgentError>?>(nil)
    }

    /// What callers can know of the flow.
    public private(set) var card = AgentCard()
    /// How long a run of the whole flow may take.
    public private(set) var timeout: Duration?
    /// Whether a failure undoes the agents that it has called. A definition sets it with `undo_on_failure`.
    public private(set) var undoesOnFailure = false
    /// The agents that the flow calls.
    public let callees: [any Agent]
    private var givenName: String?
    private let built: Result<FlowNode, AgentError>
    private let verdict = Verdict()

    /// The name from ``named(_:card:timeout:)``, or else `flow`.
    public var name: String { self.givenName ?? "flow" }

    init(building build: (inout FlowBuilder) throws -> FlowNode) {
        var builder = FlowBuilder()
        self.built = Result { try build(&builder) }.mapError { AgentError(thrown: $0) }
        self.callees = builder.callees
    }

    /// A flow that calls one agent: for up to `timeout`, or else the agent's own timeout.
    public init(_ agent: some Agent<Input, Output>, timeout: Duration? = nil) {
        self.init { try $0.node(agent, timeout: timeout) }
    }

    /// Reads a `kind: Flow` from YAML or JSON. `agents` are those of its callees that are written in Swift.
    public init(definition text: String, agents: [any Agent] = []) throws(AgentError) {
        let definition: FlowDefinition
        do {
            let parts = try DocumentParser.parse(Array(text.utf8))
            guard parts.count == 1 else { throw DocumentError("it has \(parts.count) documents instead of 1", at: nil) }
            definition = try parts[0].document.decode(FlowDefinition.self)
        } catch { throw AgentError(.invalidFlow, "the flow's definition is invalid: \(error)") }
        self.init { builder in
            builder.callees = agents
            return definition.node
        }
        self.givenName = definition.name
        self.card = definition.card
        self.timeout = definition.timeout
        self.undoesOnFailure = definition.undoesOnFailure
    }

    /// The same flow with a name. Inside another flow it then becomes a child run, instead of being inlined.
    public func named(_ name: String, card: AgentCard = AgentCard(), timeout: Duration? = nil) -> Flow {
        var flow = self
        flow.givenName = name
        flow.card = card
        flow.timeout = timeout
        return flow
    }

    /// The flow as a `kind: Flow`.
    public var definition: JSONValue { get throws(AgentError) { JSONValue(try self.document) } }

    private var document: ExactJSON {
        get throws(AgentError) {
            try AgentTable.check(name: self.name)
            return FlowDefinition(
                name: self.name, node: try self.checked(), card: self.card, timeout: self.timeout,
                undoesOnFailure: self.undoesOnFailure
            ).json
        }
    }

    /// ``definition`` as YAML, for `meshnode apply`.
    public var yaml: String {
        get throws(AgentError) { YAMLFragment.document(try self.document) }
    }

    /// Interprets the flow.
    public func execute(_ input: Input, in run: RunContext) async throws -> Output {
        let json = try ExactJSON(input, as: "the input of \(self.name)")
        let output = try await FlowInterpreter().run(self.checked(), json, in: run.branch(input: json))
        return try convert(output, code: .invalidOutput, as: "the output of \(self.name)")
    }

    /// The flow has passed the checks of `meshnode apply`.
    private func checked() throws(AgentError) -> FlowNode {
        if let known = self.verdict.result.withLock({ $0 }) { return try known.get() }
        let result = Result { () throws(AgentError) -> FlowNode in
            let node = try self.built.get()
            _ = try AgentTable([], callees: self.callees)
            do { _ = try Document(node.json).decode(FlowNode.self) } catch {
                throw AgentError(.invalidFlow, "the flow is invalid: \(error)")
            }
            return node
        }
        self.verdict.result.withLock { $0 = result }
        return try result.get()
    }
}

extension Flow: Encodable, CustomDebugStringConvertible {
    /// Encodes ``definition``.
    public func encode(to encoder: any Encoder) throws { try self.definition.encode(to: encoder) }

    /// The flow's name and its nodes.
    public var debugDescription: String { "\(self.name): \((try? self.built.get().json.json) ?? "invalid")" }
}

extension Flow: AnyFlow {
    func validate() throws(AgentError) { _ = try self.checked() }

    func inlined() throws(AgentError) -> FlowNode? { self.givenName == nil ? try self.built.get() : nil }
}

/// A flow of any input and output.
protocol AnyFlow {
    func validate() throws(AgentError)
    /// Nil if the flow has a name, and so is called as a child.
    func inlined() throws(AgentError) -> FlowNode?
}

extension Agent {
    /// As a requirement of `Agent`, this would have to be public.
    var asFlow: (any AnyFlow)? { self as? any AnyFlow }
}

/// For an agent that will be found by its name, which all unnamed flows share.
func requireName(of agent: some Agent) throws(AgentError) {
    guard try agent.asFlow?.inlined() != nil else { return }
    throw AgentError(.invalidFlow, "this flow needs a name", hint: "give it one with `named`")
}

/// Turns the parts of a flow into nodes, and collects the agents among them.
struct FlowBuilder {
    var callees: [any Agent] = []

    mutating func node(_ agent: any Agent, timeout: Duration? = nil) throws(AgentError) -> FlowNode {
        let flow = agent.asFlow
        if let node = try flow?.inlined() {
            guard timeout == nil else {
                throw AgentError(
                    .invalidFlow, "a flow without a name has no timeout", hint: "give it one with `named`")
            }
            self.callees += agent.callees
            return node
        }
        self.callees.append(agent)
        return flow != nil && timeout == nil
            ? .subflow(agent.name) : .agent(agent.name, timeout: timeout ?? agent.timeout)
    }

    mutating func nodes(_ agents: [any Agent]) throws -> [FlowNode] { try agents.map { try self.node($0) } }

    /// Lists of steps are joined, to keep the written form flat.
    mutating func steps(_ first: any Agent, _ next: (inout FlowBuilder) throws -> FlowNode) throws -> FlowNode {
        let parts = [try self.node(first), try next(&self)]
        return .steps(
            parts.flatMap { part -> [FlowNode] in if case .steps(let nodes) = part { nodes } else { [part] } })
    }

    mutating func predicate<Value>(_ condition: FlowCondition<Value>) throws -> FlowNode.Predicate {
        switch condition.form {
        case .expression(let source): return .expression(try Self.expression(source))
        case .agent(let agent):
            self.callees.append(agent)
            return .agent(agent.name)
        }
    }

    static func expression(_ source: String, isText: Bool = false) throws(AgentError) -> FlowExpression {
        do { return isText ? try FlowExpression(text: source) : try FlowExpression(parsing: source) } catch {
            throw AgentError(.invalidFlow, "the expression '\(source.prefix(200))' is invalid: \(error)")
        }
    }
}
