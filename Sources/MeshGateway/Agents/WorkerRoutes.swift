internal import HTTPTypes
internal import HummingbirdCore
public import MeshAgents
internal import MeshWorkers

/// Workers: their connections, and the list of those that are attached.
public struct WorkerRoutes: RouteGroup {
    let service: AgentService
    let registry: WorkerRegistry

    public init(_ service: AgentService, _ registry: WorkerRegistry) {
        self.service = service
        self.registry = registry
    }

    public func register(in routes: inout Routes) {
        routes.add(.get, "/v1/workers", label: "workers", access: .observe, on: self.service) { _ in
            .json(["workers": self.registry.hub.workers])
        }
        routes.add(.get, "/v1/workers/connect", label: "worker", access: .work, on: self.service) { request in
            try await .webSocket(for: request) { await self.registry.serve($0, as: request.caller) }
        }
    }
}
