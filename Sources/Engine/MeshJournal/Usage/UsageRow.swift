package import MeshAPI

/// The usage of some steps. This is a stored format, and a row of `UsageReport`.
public struct UsageRow: Codable, Hashable, Sendable {
    /// Each is nil if the rows were not grouped by it. A model is also nil if it is unknown, and a key for runs without one.
    public var agent: String?
    public var model: String?
    public var key: String?
    public var namespace: String?
    /// The start of its hour or day in RFC 3339, if the rows were split by time.
    public var time: String?
    public var steps = 0
    public var tokensIn = 0
    public var tokensOut = 0
    public var cost = 0.0
    /// Only if the cost leaves out tokens whose price is unknown.
    public var unpriced: Bool?

    package init(agent: String? = nil, model: String? = nil, key: String? = nil, usage: Usage? = nil) {
        self.agent = agent
        self.model = model
        self.key = key
        guard let usage = usage?.bounded else { return }
        self.steps = 1
        self.tokensIn = usage.tokensIn
        self.tokensOut = usage.tokensOut
        self.cost = usage.cost
    }

    /// The same row without its amounts.
    package var group: UsageRow {
        var group = UsageRow(agent: self.agent, model: self.model, key: self.key)
        group.namespace = self.namespace
        group.time = self.time
        return group
    }

    package mutating func add(_ other: UsageRow) {
        self.steps &+= other.steps
        self.tokensIn &+= other.tokensIn
        self.tokensOut &+= other.tokensOut
        self.cost += other.cost
        self.unpriced = self.unpriced ?? other.unpriced
    }

    private enum CodingKeys: String, CodingKey {
        case agent, model, key, namespace, time, steps, cost, unpriced
        case tokensIn = "tokens_in"
        case tokensOut = "tokens_out"
    }

    package static let zero = UsageRow()
}

extension Usage {
    private static let reportedTokensMax = 1 << 32
    private static let reportedCostMax = 1e12

    /// Model servers and workers report the amounts, and one absurd amount must not overflow a sum that is kept for a year.
    package var bounded: Usage {
        Usage(
            tokensIn: min(max(0, self.tokensIn), Self.reportedTokensMax),
            tokensOut: min(max(0, self.tokensOut), Self.reportedTokensMax),
            cost: self.cost.isNaN ? 0 : min(max(0, self.cost), Self.reportedCostMax))
    }
}
