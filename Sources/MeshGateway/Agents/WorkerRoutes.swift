internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
public import MeshEngine
internal import MeshJournal
internal import MeshServices
internal import MeshWorkers

/// Workers: their connections, the list of those that are attached, and their versions.
public struct WorkerRoutes: RouteGroup {
    let engine: Engine
    let registry: WorkerRegistry

    public init(_ engine: Engine, _ registry: WorkerRegistry) {
        self.engine = engine
        self.registry = registry
    }

    public func register(in routes: inout Routes) {
        routes.add(.get, "/v1/workers", label: "workers", teams: .scoped, access: .observe, on: self.engine) {
            request in
            .json(["workers": self.registry.hub.workers.filter { request.caller.sees(namespace: $0.namespace) }])
        }
        routes.add(.get, "/v1/workers/connect", label: "worker", teams: .scoped, access: .work, on: self.engine) {
            request in
            try await .webSocket(for: request) { await self.registry.serve($0, as: request.caller) }
        }
        routes.add(.get, "/v1/workers/check", label: "worker", teams: .scoped, access: .observe, on: self.engine) {
            request in
            try await .webSocket(for: request) { await request.agents(self.engine).workerChecks.check(workerOn: $0) }
        }
        routes.add(.get, "/v1/versions", label: "versions", teams: .scoped, access: .observe, on: self.engine) {
            request in
            let service = request.agents(self.engine)
            let versions = try await service.deployments.versions()
            return .json([
                "versions": versions.filter {
                    request.caller.sees(namespace: service.permissions.namespace(of: $0.agent))
                }
            ])
        }
        routes.add(
            .put, "/v1/agents/{name}/version", label: "versions", teams: .ownAgent, options: [.body, .uninterrupted],
            on: self.engine
        ) { request in
            guard let version = try request.fields(["version"], example: #"{"version": "2"}"#)["version"],
                version == .null || version.string != nil
            else { throw MeshError(.invalidArgument, "'version' must be a string, or null to end the pin") }
            let service = request.agents(self.engine)
            try service.permissions.checkMayUse(request["name"])
            try await self.registry.pin(request["name"], to: version.string)
            return .json(["versions": try await service.deployments.versions(of: request["name"])])
        }
    }
}
