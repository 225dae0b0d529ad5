internal import MeshAgents
internal import MeshCapabilities
internal import MeshEngine
internal import MeshPlacement
internal import MeshRuntime
internal import MeshStore

/// Finds the agents that need a sandbox, and can run only on nodes that have none.
struct SandboxWarnings: Sendable {
    private static let fix = "'meshnode doctor' on a node tells what it needs"

    let runtime: Runtime
    let probe: SandboxProbe

    /// For `status`.
    var ofMesh: [Warning] {
        self.runtime.definitions(ofKind: AgentDefinitions.kind).sorted { $0.name < $1.name }.compactMap { agent in
            guard let lack = self.lack(of: agent), agent.needsSandbox else { return nil }
            return Warning("the agent \(agent.name.trimmingPrefix(AgentCatalog.key(of: ""))) \(lack)", fix: Self.fix)
        }
    }

    /// For `apply`.
    func warnings(for definition: ActorDefinition) async -> [String] {
        guard definition.needsSandbox else { return [] }
        await self.probe.awaitFirstTrial()
        return self.lack(of: definition).map { ["it \($0); \(Self.fix)"] } ?? []
    }

    /// Nil if a node that may run the agent has a sandbox.
    private func lack(of agent: ActorDefinition) -> String? {
        let path = SystemPath.attempt("-", "-")
        let hosts = self.runtime.hosts(for: path, agent.placement)
        // This node advertises its sandbox only a moment after it has started.
        guard !hosts.isEmpty, self.probe.fails || !hosts.contains(self.runtime.localNode) else { return nil }
        let sandbox = Requirement.isAdvertised(.capability(Agent.sandboxField))
        let confining = ActorPlacement(requires: agent.placement.requires.map { .all([$0, sandbox]) } ?? sandbox)
        guard self.runtime.hosts(for: path, confining).isEmpty else { return nil }
        let nodes = agent.placement.requires == nil ? "no node" : "no node that meets its requirements"
        return "needs a sandbox, which \(nodes) has, so the calls of its sandboxed tools fail"
    }
}
