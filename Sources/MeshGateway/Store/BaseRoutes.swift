internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
public import MeshEngine
public import MeshPlacement
internal import MeshServices

/// The bases of an agent. Its callers read them like any workspace, and its admins change them.
public struct BaseRoutes: RouteGroup {
    private static let root = "/v1/agents/{name}/bases"

    private let workspaces: WorkspaceRoutes
    private let mark: Bases.Marker
    private var engine: Engine { self.workspaces.engine }

    /// `mesh` is the mesh's id, and `mark` applies a hidden definition.
    public init(_ engine: Engine, mesh: String, mark: @escaping @Sendable (ActorDefinition) async throws -> Void) {
        self.workspaces = WorkspaceRoutes(engine, mesh: mesh)
        self.mark = mark
    }

    public func register(in routes: inout Routes) {
        let base = Self.root + "/{base}"
        routes.add(.get, Self.root, label: "workspace", teams: .scoped, access: .read, on: self.engine) {
            .json(["bases": try await self.bases($0).list()])
        }
        self.workspaces.addReading(base + "/workspace", scope: [], to: &routes) { request, _ in
            try await self.bases(request).workspace(request["base"])
        }
        routes.add(
            .get, base + "/workspace/versions", label: "workspace", teams: .scoped, access: .read, query: ["path"],
            on: self.engine
        ) {
            let top = try WorkspaceRoutes.path(in: $0)
            return .json(try await self.bases($0).versions($0["base"], within: top, mesh: self.workspaces.mesh))
        }
        routes.add(
            .put, base + "/workspace", label: "workspace", teams: .ownAgent, query: ["path", "replace", "dry_run"],
            options: .upload, on: self.engine
        ) { try await self.put($0) }
        routes.add(.post, base, label: "workspace", teams: .ownAgent, query: ["owner"], options: .body, on: self.engine)
        {
            let example = #"{"session": "warm"}"#
            guard let session = try $0.fields(["session"], example: example)["session"]?.string else {
                throw MeshError(.invalidArgument, "'session' must name a session", hint: "send JSON such as \(example)")
            }
            return .json(try await self.bases($0).take($0["base"], fromSession: session))
        }
        routes.add(.delete, base, label: "workspace", teams: .ownAgent, on: self.engine) {
            try await self.bases($0).delete($0["base"])
            return Response(status: .noContent)
        }
    }

    private func put(_ request: RoutedRequest) async throws -> Response {
        let bases = try await self.bases(request)
        let top = try WorkspaceRoutes.path(in: request)
        let replaces = try request.flag("replace") || request.query["replace"] == nil
        guard try !request.flag("dry_run") else {
            try await bases.checkMayStore(request["base"])
            return .json(["files": 0, "bytes": 0])
        }
        return .json(try await bases.put(request.upload, as: request["base"], below: top, replaces: replaces))
    }

    private func bases(_ request: RoutedRequest) async throws -> Bases {
        try Bases(of: request["name"], for: request.owned(self.engine), mark: self.mark)
    }
}
