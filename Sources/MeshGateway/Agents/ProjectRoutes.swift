internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
package import MeshJournal
internal import MeshWorkers

/// Deploys projects. Each call can be repeated, also through another node.
package protocol ProjectControl: Sendable {
    func deploys(of project: String?) async throws -> [DeployView]
    func stage(_ source: ProjectSource, of project: String) async throws -> ProjectSwitch
    /// Without a version, it takes the one before the current one.
    func stageRollback(of project: String, to version: String?) async throws -> ProjectSwitch
    func store(code: [UInt8], of project: String, version: String) async throws
    /// Starts the version's workers, and switches to it if they are ready. Nothing else switches.
    func advance(_ change: ProjectSwitch, of project: String, as caller: Caller) async throws -> SwitchProgress
    func remove(_ project: String) async throws
}

/// Deployed code has a worker's rights on its node, so only the mesh's admin changes projects.
package struct ProjectRoutes: RouteGroup {
    private let control: any ProjectControl

    package init(_ control: any ProjectControl) { self.control = control }

    package func register(in routes: inout Routes) {
        let path = "/v1/projects/{name}"
        routes.add(.get, "/v1/deploys", label: "projects", access: .observe, query: ["project"]) { request in
            .json(["deploys": try await self.control.deploys(of: request.query["project"].map { String($0) })])
        }
        routes.add(.post, path + "/versions", label: "projects", options: [.largeBody, .uninterrupted]) { request in
            let known = ["code", "files", "workers", "keys", "variables", "secret", "plain", "needs_workspace"]
            _ = try request.fields(known, example: Self.example)
            return .json(try await self.control.stage(Self.body(of: request), of: Self.project(of: request)))
        }
        routes.add(.put, path + "/versions/{version}", label: "projects", options: .upload) { request in
            var code: [UInt8] = []
            while let piece = try await request.upload() {
                code += piece
                guard code.count <= ProjectSource.archiveBytesMax else {
                    throw MeshError(.tooLarge, "a project has at most \(ProjectSource.archiveBytesMax >> 20) MiB")
                }
            }
            try await self.control.store(code: code, of: Self.project(of: request), version: request["version"])
            return Response(status: .noContent)
        }
        routes.add(.post, path + "/rollback", label: "projects", options: [.body, .uninterrupted]) { request in
            let version = try request.fields(["version"], example: #"{"version": "3f2a"}"#)["version"]
            return .json(try await self.control.stageRollback(of: Self.project(of: request), to: version?.text))
        }
        routes.add(.post, path + "/switch", label: "projects", options: [.body, .uninterrupted]) { request in
            .json(
                try await self.control.advance(
                    Self.body(of: request), of: Self.project(of: request), as: request.caller))
        }
        routes.add(.delete, path, label: "projects", options: .uninterrupted) { request in
            try await self.control.remove(Self.project(of: request))
            return Response(status: .noContent)
        }
    }

    private static let example = #"{"code": "DIGEST", "files": [], "workers": [], "keys": []}"#

    private static func project(of request: RoutedRequest) throws(MeshError) -> String {
        guard ReleaseID.isProject(request["name"]) else {
            throw MeshError(
                .invalidArgument, "'\(request["name"].prefix(64))' is not a valid name for a project",
                hint: "use up to \(ReleaseID.projectBytesMax) of a-z, 0-9 and -, not beginning or ending with -")
        }
        return request["name"]
    }

    private static func body<Body: Decodable>(of request: RoutedRequest) throws(MeshError) -> Body {
        do { return try JSON.decode(Body.self, from: request.body) } catch {
            throw MeshError(.invalidArgument, "the body is invalid: \(describe(decodingError: error))")
        }
    }
}
