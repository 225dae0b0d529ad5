internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshServing
internal import MeshWorkers

/// The workers and runs of the engine, as serving sees them.
struct EngineFleet: WorkerFleet {
    let engine: Engine
    let hub: WorkerHub

    func agents(of worker: String) -> [String] {
        self.engine.mesh.definitions(ofKind: WorkerRegistry.kind).compactMap { definition in
            guard case .named(_, let spec) = definition.handler,
                let contract = try? JSON.decode(JSONValue.self, from: spec), contract["worker"]?.string == worker
            else { return nil }
            return contract["name"]?.string
        }
    }

    func openRuns() async throws -> [AgentCode: Int] {
        var open: [AgentCode: Int] = [:]
        for count in try await self.engine.gather(OpenRuns()) where count.open > count.stalled {
            guard let version = count.version else { continue }
            open[AgentCode(agent: count.agent, version: version)] = count.open - count.stalled
        }
        return open
    }
}
