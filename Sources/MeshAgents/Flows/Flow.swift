public import MeshAPI

/// A composition of agents, as data. It maps one JSON value to another; `FlowInterpreter` runs it.
public indirect enum Flow: Hashable, Sendable {
    /// A child run. Its timeout is 30 s by default, or that of the mixture's layer that it proposes in.
    case agent(String, timeout: Duration? = nil)
    /// A child run without a timeout.
    case subflow(String)
    /// A built-in tool, or else an agent. The input holds its arguments.
    case tool(String)
    case map(FlowExpression)
    /// Each flow's output is the input of the next.
    case steps([Flow])
    /// Each flow gets its own element of a list.
    case zip([Flow])
    /// Every flow gets the input. The outputs form a list, or an object.
    case all([Flow])
    case fields([String: Flow])
    case each(Flow, concurrency: Int = Flow.concurrencyDefault)
    /// The first outcome, even if it is an error.
    case race([Flow])
    case atLeast(Int, [Flow])
    /// Without `by`, the case is the input's member `type`, or else its JSON type.
    case branch([String: Flow], by: FlowExpression? = nil, otherwise: Flow? = nil)
    case branchOn(Predicate, then: Flow, otherwise: Flow? = nil)
    case filter(Predicate)
    /// The handler gets the error, and the fallback the original input.
    case recover(Flow, handler: Flow)
    case fallback(Flow, to: Flow)
    case retry(Flow, Retry)
    /// Starts the flow as a run of its own, and does not wait for it.
    case divert(Flow, when: Predicate? = nil)
    /// Runs the flow for its effects, and passes the input on.
    case andThen(Flow)
    /// The body returns `{continue: VALUE}` or `{done: VALUE}`. With a state, it takes and returns pairs.
    case loop(Flow, iterationsMax: Int = Flow.iterationsDefault, state: JSONValue? = nil)
    case mixture([Layer])
    case sleep(Duration)
    case approval(FlowExpression, timeout: Duration? = nil)
    case ask(FlowExpression, schema: JSONValue = [:], timeout: Duration? = nil)
    case fail(FlowExpression)

    public enum Predicate: Hashable, Sendable {
        case expression(FlowExpression)
        /// An agent that answers true or false.
        case agent(String)
    }

    public struct Retry: Hashable, Sendable {
        public var attempts: Int
        public var delay: Duration
        public var isExponential: Bool

        public init(attempts: Int, delay: Duration = .seconds(1), isExponential: Bool = false) {
            self.attempts = attempts
            self.delay = delay
            self.isExponential = isExponential
        }
    }

    /// One layer of a mixture of agents.
    public struct Layer: Hashable, Sendable {
        public var proposers: [Flow]
        public var aggregator: Flow
        public var quorum: Int
        /// Of each agent among the proposers.
        public var timeout: Duration?

        public init(proposers: [Flow], aggregator: Flow, quorum: Int = 1, timeout: Duration? = nil) {
            self.proposers = proposers
            self.aggregator = aggregator
            self.quorum = quorum
            self.timeout = timeout
        }
    }

    public static let iterationsDefault = 10
    public static let concurrencyDefault = 16

    /// The flows directly inside this one.
    public var parts: [Flow] {
        switch self {
        case .agent, .subflow, .tool, .map, .sleep, .approval, .ask, .fail: []
        case .steps(let flows), .zip(let flows), .all(let flows), .race(let flows), .atLeast(_, let flows): flows
        case .fields(let flows): flows.sorted { $0.key < $1.key }.map(\.value)
        case .each(let flow, _), .retry(let flow, _), .andThen(let flow), .loop(let flow, _, _): [flow]
        case .branch(let cases, _, let otherwise): Flow.fields(cases).parts + [otherwise].compactMap(\.self)
        case .branchOn(let test, let then, let otherwise): [test.flow, then, otherwise].compactMap(\.self)
        case .filter(let test): [test.flow].compactMap(\.self)
        case .divert(let side, let test): [test?.flow, side].compactMap(\.self)
        case .recover(let flow, let other), .fallback(let flow, let other): [flow, other]
        case .mixture(let layers): layers.flatMap { $0.proposers + [$0.aggregator] }
        }
    }

    /// The names of the agents and flows that it calls, sorted.
    public var callees: [String] {
        switch self {
        case .agent(let name, _), .subflow(let name): [name]
        case .tool(let name) where ToolSpec.builtin(named: name) == nil: [name]
        default: Set(self.parts.flatMap(\.callees)).sorted()
        }
    }
}

extension Flow.Predicate {
    fileprivate var flow: Flow? { if case .agent(let name) = self { .agent(name) } else { nil } }
}
