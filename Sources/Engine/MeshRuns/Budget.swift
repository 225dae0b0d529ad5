package import MeshAPI

/// What a run and its descendants may use together.
public struct Budget: Codable, Hashable, Sendable {
    /// Tokens in and out.
    public var tokens: Int?
    /// The cost, in the unit of the models' prices.
    public var cost: Double?
    /// How many steps they may begin. The call of a child is a step too.
    public var steps: Int?
    /// How many runs may start below the run, at any depth.
    public var descendants: Int?

    /// Creates a budget. Nil means no limit.
    public init(tokens: Int? = nil, cost: Double? = nil, steps: Int? = nil, descendants: Int? = nil) {
        self.tokens = tokens
        self.cost = cost
        self.steps = steps
        self.descendants = descendants
    }

    /// Those that it has.
    package var limits: [Double] {
        [self.tokens, self.steps, self.descendants].compactMap { $0.map(Double.init) } + [self.cost].compactMap(\.self)
    }

    /// Whether it limits a `StepCount`.
    package var counts: Bool { self.steps ?? self.descendants != nil }

    /// Nil while `count` is within the budget.
    package func error(for count: StepCount) -> AgentError? {
        let excess: String? =
            if let steps = self.steps, count.steps > steps {
                "\(steps) steps"
            } else if let descendants = self.descendants, count.descendants > descendants {
                "\(descendants) descendants"
            } else { nil }
        return excess.map {
            AgentError(.budgetExceeded, "the run needs more than its budget of \($0)", hint: "raise the budget")
        }
    }

    /// Nil while `usage` is within the budget.
    package func error(for usage: Usage) -> AgentError? {
        let used = usage.tokensIn &+ usage.tokensOut
        let excess: String? =
            if let tokens = self.tokens, used > tokens {
                "\(used) tokens, and its budget is \(tokens)"
            } else if let cost = self.cost, usage.cost > cost {
                "a cost of \((usage.cost * 1e9).rounded() / 1e9), and its budget is \(cost)"
            } else { nil }
        return excess.map { AgentError(.budgetExceeded, "the run has used \($0)", hint: "raise the budget") }
    }
}

/// What runs have begun, as a `Budget` counts it. A stored format, like `JournalEntry`.
package struct StepCount: Codable, Sendable {
    package var steps: Int
    package var descendants: Int

    package init(steps: Int = 0, descendants: Int = 0) { (self.steps, self.descendants) = (steps, descendants) }

    private enum CodingKeys: String, CodingKey { case steps, descendants }

    package static func + (left: Self, right: Self) -> Self {
        Self(steps: left.steps + right.steps, descendants: left.descendants + right.descendants)
    }
}
