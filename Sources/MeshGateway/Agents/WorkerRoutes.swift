internal import HTTPTypes
internal import HummingbirdCore
public import MeshAgents
internal import MeshWorkers

/// Workers: their connections, and the list of those that are attached.
public struct WorkerRoutes: RouteGroup {
    let engine: Engine
    let registry: WorkerRegistry

    public init(_ engine: Engine, _ registry: WorkerRegistry) {
        self.engine = engine
        self.registry = registry
    }

    public func register(in routes: inout Routes) {
        routes.add(.get, "/v1/workers", label: "workers", access: .observe, on: self.engine) { _ in
            .json(["workers": self.registry.hub.workers])
        }
        routes.add(.get, "/v1/workers/connect", label: "worker", access: .work, on: self.engine) { request in
            try await .webSocket(for: request) { await self.registry.serve($0, as: request.caller) }
        }
    }
}
