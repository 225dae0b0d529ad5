internal import MeshAPI
internal import MeshJournal
package import MeshPlacement
package import MeshWorkers

// A run from before its agent's first deploy names only its code. The first version that has this code adopts it.
extension Project {
    /// The deployed worker that has this code.
    package func adopter(of agent: String, at code: String?) -> ReleaseID? {
        let versions = self.history.filter { code != nil && $0.adopts?[agent]?.code == code }
        return versions.min { $0.created < $1.created }.map { self.release($0.name, worker: $0.adopts?[agent]?.worker) }
    }

    /// The version that these runs need.
    package func release(of runs: OpenRuns.Count) -> ReleaseID? {
        runs.release ?? self.adopter(of: runs.agent, at: runs.version)?.whole
    }

    /// Records a version's code for the agents that are older than their first deploy. `table` precedes the switch.
    package mutating func noteAdoptions(by version: String, of hellos: [WorkerHello], in table: DefinitionTable) {
        var adopts = self[version]?.adopts ?? [:]
        for hello in hellos {
            for (agent, code) in hello.versions where adopts[agent] == nil {
                guard let name = code.name, let worker = hello.release?.worker,
                    Self.isPlain(agent, in: table) || self.versions.contains(where: { $0.adopts?[agent] != nil })
                else { continue }
                adopts[agent] = Adoption(code: name, worker: worker)
                let stored = table[AgentCatalog.key(of: agent)]?.definition.flatMap(StoredAgent.init)
                let spec = stored.flatMap { try? JSON.decode(FunctionSpec.self, from: $0.spec.utf8) }
                if let owner = spec?.worker, spec?.release == nil {
                    self.predecessors = Set((self.predecessors ?? []) + [owner]).sorted()
                }
            }
        }
        self[version]?.adopts = adopts.isEmpty ? nil : adopts
    }

    /// Whether the agent is defined, and not by a deploy.
    package static func isPlain(_ agent: String, in table: DefinitionTable) -> Bool {
        table[AgentCatalog.key(of: agent)]?.definition.map { $0.release == nil } ?? false
    }
}

extension Engine {
    func adopter(of agent: String, at code: String?) -> ReleaseID? {
        guard code != nil, let deployed = self.mesh.definition(named: AgentCatalog.key(of: agent))?.release else {
            return nil
        }
        let first = (try? Project(deployed.project, in: self.mesh.allDefinitions))?.adopter(of: agent, at: code)
        // Nothing is recorded for an agent that was deleted before the deploy.
        return first ?? (code == self.deployment(of: agent)?.code.name ? deployed : nil)
    }

    /// The version whose agents a run calls.
    func release(of record: RunRecord) -> ReleaseID? {
        record.release ?? self.adopter(of: record.agent, at: record.code?.name)
    }
}
