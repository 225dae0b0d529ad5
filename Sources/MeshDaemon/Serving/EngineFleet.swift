internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshPlacement
internal import MeshServing
internal import MeshWorkers

/// The workers and runs of the engine, as serving sees them.
struct EngineFleet: WorkerFleet {
    /// `apply` and the planner wait for a count.
    private static let countTimeout = Duration.seconds(5)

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
        for count in try await self.counts() where count.release == nil {
            guard let version = count.version else { continue }
            open[AgentCode(agent: count.agent, version: version), default: 0] += count.open
        }
        return open
    }

    func counts() async throws -> [OpenRuns.Count] {
        try await withThrowingTaskGroup(of: [OpenRuns.Count].self) { group in
            group.addTask { try await self.engine.gather(OpenRuns()) }
            group.addTask {
                try await Task.sleep(for: Self.countTimeout)
                throw MeshError(.deadlineExceeded, "the open runs were not counted in time")
            }
            defer { group.cancelAll() }
            guard let counts = try await group.next() else { throw CancellationError() }
            return counts
        }
    }
}
