internal import MeshAPI
internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshModels
internal import MeshPlacement

/// Finds where a limit on money meets a model without a price, whose calls count as free.
///
/// The cost of a run includes its children, so the limit and the model may be in different definitions. Both have
/// the fault.
final class PriceCheck {
    private struct Entry {
        var callees: [String] = []
        var unpriced: [String] = []
        /// How messages name its limit on money, if it has one.
        var limit: String?
    }

    private static let fix = "add price: {input: N, output: N}, for a million tokens, with 0 for a free model"

    private let known: [String: ActorDefinition]
    private var entries: [String: Entry] = [:]
    /// The keys of the definitions that have a limit. Most need no parsing to tell that they have none.
    private lazy var limited: [String] = self.known.filter { _, definition in
        guard case .named(_, let spec) = definition.handler else { return false }
        return spec.contains("max_cost_per_".utf8) || spec.contains(#""budget""#.utf8)
    }.keys.sorted().filter { self.entry($0).limit != nil }

    init(among known: [String: ActorDefinition]) { self.known = known }

    static func warnings(for spec: AgentSpec) -> [String] {
        spec.model.unpricedInCostOrder.map { "cost_optimized takes \($0) for free, since it has no price; \(Self.fix)" }
    }

    func faults(of definition: ActorDefinition) -> [DocumentError] {
        guard !self.limited.isEmpty else { return [] }
        let key = definition.name
        let own = self.entry(key)
        var messages: [String] = []
        if let limit = own.limit {
            for other in self.reach(of: key) {
                let place = other == key ? "" : " of \(Self.title(other))"
                messages += self.entry(other).unpriced.map { "\(limit) does not count \($0)\(place)" }
            }
        }
        for other in self.limited where other != key && !own.unpriced.isEmpty {
            // A limit in one namespace must not keep another from applying its agents.
            guard self.known[other]?.namespace == definition.namespace, self.reach(of: other).contains(key),
                let limit = self.entry(other).limit
            else { continue }
            messages += own.unpriced.map { "\(limit) of \(Self.title(other)) does not count \($0)" }
        }
        return messages.map { DocumentError("\($0), which has no price", at: nil, hint: Self.fix) }
    }

    /// The definition, and all that its runs may call.
    private func reach(of key: String) -> [String] {
        var found = [key]
        var seen = Set([key])
        var index = 0
        while index < found.count {
            found += self.entry(found[index]).callees.map(AgentCatalog.key).filter { seen.insert($0).inserted }
            index += 1
        }
        return found
    }

    private func entry(_ key: String) -> Entry {
        if let entry = self.entries[key] { return entry }
        guard let definition = self.known[key] else { return Entry() }
        var entry = Entry(callees: FlowSpec(definition)?.callees ?? [])
        if let spec = AgentSpec(definition) {
            entry = Entry(
                callees: spec.callees, unpriced: spec.model.unpriced,
                limit: spec.guardrails.limitsCost ? "the guardrail cost_limit" : nil)
        } else if case .named("Schedule", let plan) = definition.handler,
            let json = try? JSON.decode(JSONValue.self, from: plan), let agent = json["agent"]?.string
        {
            entry = Entry(callees: [agent], limit: json["budget"]?["cost"]?.double == nil ? nil : "budget.cost")
        }
        self.entries[key] = entry
        return entry
    }

    /// `agent/support` becomes "the agent 'support'".
    private static func title(_ key: String) -> String { "the " + key.replacing("/", with: " '") + "'" }
}
