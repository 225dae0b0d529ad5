internal import MeshAPI
internal import MeshAgents
internal import MeshAstromesh
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshStore

// What Astromesh's routes show of workflows and chains.

/// Describes flows and workflows.
struct Workflows: CallerService {
    let service: AgentService

    /// Describes a workflow or a flow.
    func workflow(_ name: String) throws -> JSONValue {
        try self.service.permissions.checkMayUse(name)
        guard let spec = self.actors.mesh.definition(named: AgentCatalog.key(of: name)).flatMap({ FlowSpec($0) }) else {
            throw MeshError(
                .notFound, "there is no workflow '\(name.prefix(64))'", hint: "GET /v1/workflows lists them")
        }
        let written: [WorkflowStep] = if case .workflow(let workflow) = spec.body { workflow.steps } else { [] }
        let steps = written.map { step -> JSONValue in
            ["name": .string(step.name), "type": .string(step.type)]
        }
        let timeout = spec.timeout.map { JSONValue.integer(Int($0.components.seconds)) }
        return [
            "name": .string(name), "version": .string(spec.contract.version ?? "0.1.0"),
            "namespace": .string(spec.contract.namespace ?? "default"), "trigger": "api",
            "description": .string(spec.contract.description), "timeout_seconds": timeout ?? .null,
            "steps": .array(steps),
        ]
    }

    /// The nodes and edges of a workflow or a flow.
    func graph(of name: String) throws -> JSONValue {
        let kind = try self.service.agent(name).kind
        guard let spec = self.actors.mesh.definition(named: AgentCatalog.key(of: name)).flatMap({ FlowSpec($0) }) else {
            throw MeshError(.notFound, "\(name) is of kind \(kind), and has no graph", hint: "only flows have one")
        }
        return FlowGraph(spec).json
    }

    /// The links of an agent's chain, and of the chains of those agents.
    func chain(of name: String) throws -> JSONValue {
        try self.service.permissions.checkMayUse(name)
        func chain(of name: String) -> Chain? {
            guard self.caller.namespace == nil || self.service.permissions.mayUse(name) else { return nil }
            return self.actors.mesh.definition(named: AgentCatalog.key(of: name)).flatMap { AgentSpec($0) }?.chain
        }
        guard let root = chain(of: name) else {
            throw MeshError(.notFound, "there is no agent '\(name.prefix(64))' with a chain")
        }
        var links = [JSONValue]()
        var visited = Set([name])
        func add(_ parent: Chain, via: JSONValue, depth: Int) {
            for link in parent.links {
                let agent = link.step.name
                let when = link.when.map(JSONValue.string)
                links.append([
                    "agent": .string(agent), "depth": .integer(depth), "via": via, "when": when ?? .null,
                    "default": .bool(link.isDefault),
                ])
                guard visited.insert(agent).inserted, let next = chain(of: agent) else { continue }
                add(next, via: .string(agent), depth: depth + 1)
            }
        }
        add(root, via: .null, depth: 1)
        return [
            "agent": .string(name), "mode": .string(root.mode), "max_depth": .integer(root.depthMax),
            "links": .array(links),
        ]
    }
}

extension RunHistory {
    /// Once a workflow or a chain has ended: its `status`, and in `steps` the `status`, `output` and `error` of each.
    var workflowSummary: JSONValue? { self.outcome(of: Workflow.summaryKey).result }
}
