public import MeshAPI
internal import MeshRuns

extension Flow where Input == Output {
    /// A mixture of agents. Each layer's output is the input of the next.
    public static func mixture(_ layers: [MixtureLayer<Input>]) -> Flow {
        Flow { builder in
            .mixture(
                try layers.map {
                    FlowNode.Layer(
                        proposers: try builder.nodes($0.proposers), aggregator: try builder.node($0.aggregator),
                        quorum: $0.quorum, timeout: $0.timeout)
                })
        }
    }
}

/// One layer of a mixture of agents: all proposers get the same input, and the aggregator merges their outputs.
public struct MixtureLayer<Value: Codable & Sendable>: Sendable {
    fileprivate let proposers: [any Agent]
    fileprivate let aggregator: any Agent
    fileprivate let quorum: Int
    fileprivate let timeout: Duration?

    /// A layer that needs `quorum` proposers to succeed. Each has `timeout`, unless it has its own.
    public init<Proposal>(
        proposers: [any Agent<Value, Proposal>], aggregator: some Agent<Proposals<Value, Proposal>, Value>,
        quorum: Int = 1, timeout: Duration? = nil
    ) {
        self.proposers = proposers
        self.aggregator = aggregator
        self.quorum = quorum
        self.timeout = timeout
    }

    /// A layer whose aggregator can give the next layer a directive. That layer must be of this kind too.
    public init<Proposal>(
        directing proposers: [any Agent<Directed<Value>, Proposal>],
        aggregator: some Agent<Proposals<Value, Proposal>, Directed<Value>>, quorum: Int = 1, timeout: Duration? = nil
    ) {
        self.proposers = proposers
        self.aggregator = aggregator
        self.quorum = quorum
        self.timeout = timeout
    }
}

/// What the aggregator of a layer gets.
public struct Proposals<Value: Codable & Sendable, Proposal: Codable & Sendable>: Codable, Sendable {
    /// The layer's input.
    public var input: Value
    /// The outputs of the proposers that succeeded.
    public var succeeded: [Proposal]
    /// The errors of the others.
    public var failed: [AgentError]
    /// The outputs as numbered lines, for a prompt.
    public var references: String
}

/// A value with an instruction from one layer of a mixture to the next.
public struct Directed<Value: Codable & Sendable>: Codable, Sendable {
    private enum CodingKeys: String, CodingKey { case input, result, directive }

    /// The layer's input or output.
    public var value: Value
    /// Nil in the first layer, and if the previous layer gave none.
    public var directive: String?

    /// Creates an aggregator's output.
    public init(_ value: Value, directive: String? = nil) { (self.value, self.directive) = (value, directive) }

    /// Decodes a value with a directive, or a plain value.
    public init(from decoder: any Decoder) throws {
        guard let container = try? decoder.container(keyedBy: CodingKeys.self), container.contains(.directive),
            let key = [CodingKeys.input, .result].first(where: container.contains)
        else {
            self.init(try decoder.singleValueContainer().decode(Value.self))
            return
        }
        self.init(
            try container.decode(Value.self, forKey: key),
            directive: try container.decodeIfPresent(String.self, forKey: .directive))
    }

    /// Encodes `result` and `directive`.
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: CodingKeys.self)
        try container.encode(self.value, forKey: .result)
        try container.encode(self.directive, forKey: .directive)
    }
}
