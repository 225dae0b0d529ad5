public import MeshAPI

/// A condition in a flow: an expression such as `"input.score >= 8"`, or an agent that answers true or false.
public struct FlowCondition<Value: Codable & Sendable>: ExpressibleByStringLiteral, Sendable {
    enum Form {
        case expression(String)
        case agent(any Agent)
    }

    let form: Form

    /// An expression, in which the value is `input`.
    public init(stringLiteral source: String) { self.form = .expression(source) }

    private init(form: Form) { self.form = form }

    /// Asks an agent.
    public static func agent(_ agent: some Agent<Value, Bool>) -> FlowCondition { FlowCondition(form: .agent(agent)) }
}

/// Two values. Its JSON is a list of two.
public struct Pair<First: Codable & Sendable, Second: Codable & Sendable>: Codable, Sendable {
    /// The first value.
    public var first: First
    /// The second value.
    public var second: Second

    /// Creates a pair.
    public init(_ first: First, _ second: Second) { (self.first, self.second) = (first, second) }

    /// Decodes a list of two.
    public init(from decoder: any Decoder) throws {
        var container = try decoder.unkeyedContainer()
        self.first = try container.decode(First.self)
        self.second = try container.decode(Second.self)
    }

    /// Encodes a list of two.
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.unkeyedContainer()
        try container.encode(self.first)
        try container.encode(self.second)
    }
}

extension Pair: Equatable where First: Equatable, Second: Equatable {}

/// What the body of a loop returns.
public enum LoopControl<Next: Codable & Sendable, Done: Codable & Sendable>: Codable, Sendable {
    /// Run the body again, with this input.
    case `continue`(Next)
    /// End the loop with this output.
    case done(Done)

    private enum CodingKeys: String, CodingKey { case `continue`, done }

    /// Decodes `{"continue": VALUE}` or `{"done": VALUE}`.
    public init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: CodingKeys.self)
        self =
            container.contains(.done)
            ? .done(try container.decode(Done.self, forKey: .done))
            : .continue(try container.decode(Next.self, forKey: .continue))
    }

    /// Encodes `{"continue": VALUE}` or `{"done": VALUE}`.
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: CodingKeys.self)
        switch self {
        case .continue(let next): try container.encode(next, forKey: .continue)
        case .done(let output): try container.encode(output, forKey: .done)
        }
    }
}

/// The outcomes of the agents of ``Flow/atLeast(_:of:)``, in their order.
public struct Quorum<Value: Codable & Sendable>: Codable, Sendable {
    /// The outputs of those that succeeded.
    public var succeeded: [Value]
    /// The errors of the others.
    public var failed: [AgentError]
}
