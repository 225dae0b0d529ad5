public typealias Flow = FlowNode

extension Flow {
    /// The names of the agents and flows that it calls, sorted.
    public var callees: [String] {
        switch self {
        case .agent(let name, _), .subflow(let name): [name]
        case .tool(let name) where ToolSpec.builtin(named: name) == nil: [name]
        default: Set(self.parts.flatMap(\.callees)).sorted()
        }
    }
}

extension Workflow {
    var callees: [String] { Flow.all(self.calls.map(\.callee)).callees }
}
