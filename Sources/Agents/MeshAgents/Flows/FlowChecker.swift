internal import MeshAPI
internal import MeshAstromesh
public import MeshJournal
internal import MeshRuns

/// Finds, without running a flow, missing agents, contracts that do not fit, and loops that cannot end.
///
/// It follows the schema of the value through the flow. An expression's value is unknown, and fits everything.
public struct FlowChecker {
    private static let unknown: JSONValue = [:]

    private let contracts: [String: AgentContract]
    private var problems: [String] = []

    /// `callees` has, for each flow, the names that it calls.
    public static func problems(
        of spec: FlowSpec, among contracts: [String: AgentContract], callees: [String: [String]]
    ) -> [String] {
        var checker = FlowChecker(contracts: contracts)
        switch spec.body {
        case .flow(let flow):
            let output = checker.output(of: flow, given: spec.contract.inputSchema)
            checker.check(output, fits: spec.contract.outputSchema, as: "its output")
        case .workflow(let workflow):
            for call in workflow.calls { _ = checker.output(of: call.callee, given: call.input) }
        }
        if let cycle = AgentDefinitions.cycle(through: spec.contract.name, in: callees) {
            checker.problems.append(
                "it calls itself, which only a limit of 16 levels ends: \(cycle.joined(separator: " -> "))")
        }
        var seen: Set<String> = []
        return checker.problems.filter { seen.insert($0).inserted }
    }

    private init(contracts: [String: AgentContract]) { self.contracts = contracts }

    private mutating func output(of flow: Flow, given input: JSONValue) -> JSONValue {
        switch flow {
        case .agent(let name, _), .subflow(let name):
            guard let contract = self.contracts[name] else {
                self.problems.append("it calls the agent '\(name)', which does not exist")
                return Self.unknown
            }
            self.check(input, fits: contract.inputSchema, as: "the input of '\(name)'")
            return contract.outputSchema
        case .tool(let name) where !flow.callees.isEmpty: return self.output(of: .subflow(name), given: input)
        case .map(let expression): return expression.isTemplate ? ["type": "string"] : Self.unknown
        case .steps(let flows): return flows.reduce(input) { self.output(of: $1, given: $0) }
        case .zip, .each:
            self.check(input, fits: ["type": "array"], as: "the input of zip or each")
            let outputs = flow.parts.map { self.output(of: $0, given: input["items"] ?? Self.unknown) }
            return ["type": "array", "items": Self.common(outputs)]
        case .all(let flows):
            return ["type": "array", "items": Self.common(flows.map { self.output(of: $0, given: input) })]
        case .fields(let flows):
            var properties: [String: JSONValue] = [:]
            for (name, part) in flows.sorted(by: { $0.key < $1.key }) {
                properties[name] = self.output(of: part, given: input)
            }
            return ["type": "object", "properties": .object(properties)]
        case .race, .fallback, .retry, .answeredBy:
            return Self.common(flow.parts.map { self.output(of: $0, given: input) })
        case .atLeast, .filter, .divert, .andThen, .sleep, .approval:
            for part in flow.parts { _ = self.output(of: part, given: input) }
            if case .atLeast = flow { return ["type": "object"] }
            return input
        case .recover(let body, let handler):
            return Self.common([
                self.output(of: body, given: input), self.output(of: handler, given: ["type": "object"]),
            ])
        case .loop(let body, _, let state):
            let control = self.output(of: body, given: state == nil ? input : ["type": "array"])
            self.check(control, fits: ["type": state == nil ? "object" : "array"], as: "the output of a loop's body")
            if !self.mayFinish(body) {
                self.problems.append("a loop's body never returns {done: VALUE}, so the loop can only fail")
            }
            return Self.unknown
        case .mixture(let layers):
            for (index, layer) in layers.enumerated() {
                for part in layer.proposers { _ = self.output(of: part, given: index == 0 ? input : Self.unknown) }
                _ = self.output(of: layer.aggregator, given: ["type": "object"])
            }
            return Self.unknown
        // A branch exists because the values differ, so the input's schema says little about each case.
        case .branch, .branchOn, .tool, .ask, .receive, .fail:
            for part in flow.parts { _ = self.output(of: part, given: Self.unknown) }
            return Self.unknown
        }
    }

    /// False only if every way through the body ends in a value that is known to have no `done`.
    private func mayFinish(_ flow: Flow) -> Bool {
        switch flow {
        case .map(let expression):
            expression.source.contains("done") || !expression.source.drop { "[ ".contains($0) }.hasPrefix("{")
        case .agent(let name, _), .subflow(let name):
            self.contracts[name]?.outputSchema["properties"]?.object.map { $0.isEmpty || $0["done"] != nil } ?? true
        case .steps(let flows): flows.last.map(self.mayFinish) ?? true
        case .fields(let flows): flows["done"] != nil
        case .branchOn(_, let then, let otherwise?): self.mayFinish(then) || self.mayFinish(otherwise)
        case .branch, .race, .recover, .fallback, .retry: flow.parts.contains(where: self.mayFinish)
        default: true
        }
    }

    private mutating func check(_ given: JSONValue, fits wanted: JSONValue, as what: String) {
        func types(_ schema: JSONValue) -> Set<String> {
            Set((schema["type"].map { $0.array ?? [$0] } ?? []).map { $0 == "integer" ? "number" : $0.text })
        }
        let have = types(given)
        let want = types(wanted)
        guard have.isEmpty || want.isEmpty || !have.isDisjoint(with: want) else {
            let wanted = want.sorted().joined(separator: " or ")
            let given = have.sorted().joined(separator: " or ")
            return self.problems.append("\(what) must be \(wanted), but is \(given)")
        }
        if let items = given["items"], let wanted = wanted["items"] {
            self.check(items, fits: wanted, as: "an item of \(what)")
        }
        guard let properties = given["properties"]?.object, !properties.isEmpty else { return }
        for name in wanted["required"]?.array ?? [] where properties[name.text] == nil {
            self.problems.append("\(what) lacks '\(name.text)'")
        }
        for (name, property) in properties.sorted(by: { $0.key < $1.key }) {
            self.check(property, fits: wanted["properties"]?[name] ?? Self.unknown, as: "'\(name)' in \(what)")
        }
    }

    private static func common(_ schemas: [JSONValue]) -> JSONValue {
        Set(schemas).count == 1 ? schemas[0] : self.unknown
    }
}
