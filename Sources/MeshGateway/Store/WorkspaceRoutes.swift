internal import HTTPTypes
internal import HummingbirdCore
public import MeshEngine
internal import MeshServices
internal import MeshWorkspaces
internal import NIOCore

/// The workspace of a session or of a run: its list, its files, an archive of it, and a diff.
public struct WorkspaceRoutes: RouteGroup {
    typealias Finder = @Sendable (RoutedRequest, _ forDiff: Bool) async throws -> WorkspaceView

    let engine: Engine
    /// The mesh's id.
    let mesh: String

    public init(_ engine: Engine, mesh: String) { (self.engine, self.mesh) = (engine, mesh) }

    public func register(in routes: inout Routes) {
        let session = "/v1/agents/{name}/sessions/{session}/workspace"
        self.addReading(session, scope: ["owner"], to: &routes) {
            try await $0.owned(self.engine).workspaces.of(session: $0["session"], of: $0["name"], forDiff: $1)
        }
        self.addReading("/v1/runs/{id}/workspace", scope: ["step"], to: &routes) { request, _ in
            try await request.agents(self.engine).workspaces.of(
                run: request.runID(self.engine), step: request.value("step"))
        }
        routes.add(
            .put, session, label: "workspace", teams: .scoped, access: .invoke,
            query: ["owner", "path", "replace", "dry_run", "if_revision", "base"], options: .upload, on: self.engine
        ) { request in
            let archive = try request.flag("dry_run") ? nil : request.upload
            let put = try await request.owned(self.engine).workspaces.put(
                archive, into: request["session"], of: request["name"], below: Self.path(in: request),
                replaces: request.flag("replace"), ifRevision: request.value("if_revision"),
                base: request.query["base"].map(String.init))
            return .json(put)
        }
        routes.add(
            .get, session + "/versions", label: "workspace", teams: .scoped, access: .read, query: ["owner", "path"],
            on: self.engine
        ) { request in
            .json(
                try await request.owned(self.engine).workspaces.versions(
                    ofSession: request["session"], of: request["name"], within: Self.path(in: request), mesh: self.mesh)
            )
        }
        routes.add(
            .get, "/v1/runs/{id}/workspace/versions", label: "workspace", teams: .scoped, access: .read,
            query: ["step", "path"], on: self.engine
        ) { request in
            .json(
                try await request.agents(self.engine).workspaces.versions(
                    ofRun: request.runID(self.engine), step: request.value("step"), within: Self.path(in: request),
                    mesh: self.mesh))
        }
    }

    func addReading(_ root: String, scope: [String], to routes: inout Routes, _ find: @escaping Finder) {
        func add(
            _ path: String, _ query: [String], _ handler: @escaping @Sendable (RoutedRequest) async throws -> Response
        ) {
            routes.add(
                .get, root + path, label: "workspace", teams: .scoped, access: .read, query: scope + query,
                on: self.engine, handler: handler)
        }
        add("", ["path", "from", "limit", "changed"]) { request in
            let limit = try request.number("limit", in: 1...10_000) ?? 1_000
            let isChanged = try request.flag("changed")
            let view = try await find(request, isChanged)
            let (top, first) = (try Self.path(in: request), request.value("from") ?? "")
            guard isChanged else { return .json(try view.list(within: top, from: first, limit: limit)) }
            return .json(try await view.listChanged(within: top, from: first, limit: limit))
        }
        add("/diff", ["path", "from", "ignored", "brief"]) { request in
            let diff = try await find(request, true).diff(
                within: Self.path(in: request), from: request.value("from") ?? "",
                includesIgnored: request.flag("ignored"), detail: request.flag("brief") ? .brief : .whole)
            return .json(diff)
        }
        add("/archive", ["path"]) { request in
            let view = try await find(request, false)
            let top = try Self.path(in: request)
            try view.checkExists(top)
            return Self.stream("application/x-tar") { view.archive(of: top) }
        }
        add("/file", ["path"]) { request in
            let view = try await find(request, false)
            let entry = try view.file(at: Self.path(in: request))
            return Self.stream("application/octet-stream") { view.bytes(of: entry) }
        }
    }

    /// A program's messages name paths below `/state`.
    static func path(in request: RoutedRequest) throws -> WorkPath? {
        try WorkPath.parse(String((request.value("path") ?? "").trimmingPrefix("/state/")))
    }

    /// Without a length, so that each write has a timeout.
    private static func stream(_ type: String, _ begin: @escaping @Sendable () -> WorkspaceView.Download)
        -> Response
    {
        let body = ResponseBody { writer in
            let download = begin()
            while let bytes = try await download.next() { try await writer.write(ByteBuffer(bytes: bytes)) }
            try await writer.finish(nil)
        }
        return Response(status: .ok, headers: [.contentType: type], body: body)
    }
}
