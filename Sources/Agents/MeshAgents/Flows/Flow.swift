internal import MeshAstromesh
public import MeshRuns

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

    /// About built-in tools that need what only an agent has.
    var toolWarnings: [String] {
        guard case .tool(let name) = self, let need = Builtin.kinds[name]?.need else {
            return Set(self.parts.flatMap(\.toolWarnings)).sorted()
        }
        return ["the tool '\(name)' has no \(need) here, so every call fails; call an agent that has this tool"]
    }
}

extension Workflow {
    var callees: [String] { Flow.all(self.calls.map(\.callee)).callees }
    var toolWarnings: [String] { Flow.all(self.calls.map(\.callee)).toolWarnings }
}
