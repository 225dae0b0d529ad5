public import MeshAPI

/// A composition of agents, as data: the `spec.flow` of a `kind: Flow`. It maps one JSON value to another.
public indirect enum FlowNode: Hashable, Sendable {
    /// A child run. Without a timeout, it has that of the mixture's layer that it proposes in, or none.
    case agent(String, timeout: Duration? = nil)
    /// A child run without a timeout.
    case subflow(String)
    /// A built-in tool, or else an agent. The input holds its arguments.
    case tool(String)
    /// The value of an expression.
    case map(FlowExpression)
    /// Each flow's output is the input of the next.
    case steps([FlowNode])
    /// Each flow gets its own element of a list.
    case zip([FlowNode])
    /// Every flow gets the input. The outputs form a list.
    case all([FlowNode])
    /// Every flow gets the input. The outputs form an object.
    case fields([String: FlowNode])
    /// Runs the flow for each element of a list.
    case each(FlowNode, concurrency: Int = FlowNode.concurrencyDefault)
    /// The first outcome, even if it is an error.
    case race([FlowNode])
    /// Waits for all flows, and fails unless this many have succeeded.
    case atLeast(Int, [FlowNode])
    /// Without `by`, the case is the input's member `type`, or else its JSON type.
    case branch([String: FlowNode], by: FlowExpression? = nil, otherwise: FlowNode? = nil)
    /// Chooses a flow by a condition.
    case branchOn(Predicate, then: FlowNode, otherwise: FlowNode? = nil)
    /// Passes the input on, or fails with `filter_rejected`.
    case filter(Predicate)
    /// If the flow fails, the handler gets the error.
    case recover(FlowNode, handler: FlowNode)
    /// If the flow fails, the other one gets the original input.
    case fallback(FlowNode, to: FlowNode)
    /// If the flow fails, a further try continues it.
    case retry(FlowNode, Retry)
    /// Starts the flow as a run of its own, and does not wait for it.
    case divert(FlowNode, when: Predicate? = nil)
    /// Runs the flow for its effects, and passes the input on.
    case andThen(FlowNode)
    /// The body returns `{continue: VALUE}` or `{done: VALUE}`. With a state, it takes and returns pairs.
    case loop(FlowNode, iterationsMax: Int = FlowNode.iterationsDefault, state: JSONValue? = nil)
    /// A mixture of agents.
    case mixture([Layer])
    /// Passes the input on after a pause.
    case sleep(Duration)
    /// Passes the input on if a person approves, or fails with `rejected`.
    case approval(FlowExpression, timeout: Duration? = nil)
    /// A person's answer.
    case ask(FlowExpression, schema: JSONValue = [:], timeout: Duration? = nil)
    /// An `approval` or an `ask` that only these may answer.
    case answeredBy(Approvers, FlowNode)
    /// The input of the run's next signal with this name. After `timeout` it fails with `signal_timeout`.
    case receive(String, timeout: Duration? = nil)
    /// Fails with `flow_failed`.
    case fail(FlowExpression)

    /// A condition on the input.
    public enum Predicate: Hashable, Sendable {
        /// An expression that is true or false.
        case expression(FlowExpression)
        /// An agent that answers true or false.
        case agent(String)
    }

    /// How often a flow is tried.
    public struct Retry: Hashable, Sendable {
        /// The number of tries, with the first.
        public var attempts: Int
        /// The pause before the second try.
        public var delay: Duration
        /// Whether each further pause is twice as long.
        public var isExponential: Bool
        /// Whether each try starts from the beginning, and repeats the effects of the earlier ones.
        public var isFresh: Bool

        /// Creates a retry policy.
        public init(attempts: Int, delay: Duration = .seconds(1), isExponential: Bool = false, isFresh: Bool = false) {
            self.attempts = attempts
            self.delay = delay
            self.isExponential = isExponential
            self.isFresh = isFresh
        }
    }

    /// One layer of a mixture of agents.
    public struct Layer: Hashable, Sendable {
        /// The flows that get the same input.
        public var proposers: [FlowNode]
        /// The flow that merges their outputs.
        public var aggregator: FlowNode
        /// How many proposers must succeed.
        public var quorum: Int
        /// The timeout of each agent among the proposers.
        public var timeout: Duration?

        /// Creates a layer.
        public init(proposers: [FlowNode], aggregator: FlowNode, quorum: Int = 1, timeout: Duration? = nil) {
            self.proposers = proposers
            self.aggregator = aggregator
            self.quorum = quorum
            self.timeout = timeout
        }
    }

    /// The default limit of a loop's iterations.
    public static let iterationsDefault = 10
    /// How many elements `each` works on at once by default.
    public static let concurrencyDefault = 16

    /// Nil unless the node is the call of an agent or a flow.
    var callee: String? {
        switch self {
        case .agent(let name, _), .subflow(let name): name
        default: nil
        }
    }

    /// The flows directly inside this one.
    public var parts: [FlowNode] {
        switch self {
        case .agent, .subflow, .tool, .map, .sleep, .approval, .ask, .receive, .fail: []
        case .steps(let flows), .zip(let flows), .all(let flows), .race(let flows), .atLeast(_, let flows): flows
        case .fields(let flows): flows.sorted { $0.key < $1.key }.map(\.value)
        case .each(let flow, _), .retry(let flow, _), .andThen(let flow), .loop(let flow, _, _): [flow]
        case .answeredBy(_, let question): [question]
        case .branch(let cases, _, let otherwise): FlowNode.fields(cases).parts + [otherwise].compactMap(\.self)
        case .branchOn(let test, let then, let otherwise): [test.flow, then, otherwise].compactMap(\.self)
        case .filter(let test): [test.flow].compactMap(\.self)
        case .divert(let side, let test): [test?.flow, side].compactMap(\.self)
        case .recover(let flow, let other), .fallback(let flow, let other): [flow, other]
        case .mixture(let layers): layers.flatMap { $0.proposers + [$0.aggregator] }
        }
    }
}

extension FlowNode.Predicate {
    fileprivate var flow: FlowNode? { if case .agent(let name) = self { .agent(name) } else { nil } }
}
