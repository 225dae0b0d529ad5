internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshServing

/// Definitions: list, read, apply and delete.
struct DefinitionRoutes: RouteGroup {
    let control: any NodeControl
    let decode: DefinitionDecoder

    func register(in routes: inout Routes) {
        routes.add(.get, "/v1/definitions", label: "definitions", query: ["kind"]) {
            .json(["definitions": await self.definitions(ofKind: try $0.kind())])
        }
        routes.add(.post, "/v1/definitions", label: "apply", query: ["dry_run"], options: [.body, .uninterrupted]) {
            try await self.apply($0)
        }
        routes.add(.get, "/v1/definitions/{name}", label: "definitions", query: ["kind"]) {
            try await self.definition($0["name"], $0)
        }
        routes.add(.delete, "/v1/definitions/{name}", label: "delete", query: ["kind"], options: .uninterrupted) {
            let (kind, name) = (try $0.kind(), $0["name"])
            let key = ServingDefinitions.key(of: name, kind: kind) ?? AgentCatalog.key(of: name)
            try await self.control.delete(definition: kind == ActorDefinition.actorKind ? name : key)
            return Response(status: .noContent)
        }
    }

    private func definitions(ofKind kind: String) async -> [DefinitionView] {
        await self.control.definitions().filter { $0.kind == kind }
    }

    private func apply(_ request: RoutedRequest) async throws -> Response {
        let isDryRun = try request.flag("dry_run")
        let files =
            if request.headers[.contentType]?.hasPrefix(DefinitionFiles.contentType) == true {
                try DefinitionFiles(json: request.body)
            } else {
                DefinitionFiles([try DefinitionFiles.File(name: "", bytes: request.body)])
            }
        let definitions = try self.decode(files)
        let views = isDryRun ? try await self.control.preview(definitions) : try await self.control.apply(definitions)
        return .json(["definitions": views])
    }

    /// As JSON, or the original document if the request accepts YAML.
    private func definition(_ name: String, _ request: RoutedRequest) async throws -> Response {
        guard let definition = await self.definitions(ofKind: try request.kind()).first(where: { $0.name == name })
        else {
            throw MeshError(
                .notFound, "there is no definition '\(name.prefix(64))'",
                hint: "'meshnode get' and GET /v1/definitions list them")
        }
        let wantsYAML = request.headers[.accept]?.contains("yaml") ?? false
        return wantsYAML ? .text(definition.source, type: "application/yaml") : .json(definition)
    }
}

extension RoutedRequest {
    /// Actors and agents have separate sets of names. Without `kind`, a request is about actors.
    fileprivate func kind() throws(MeshError) -> String {
        let kinds = [ActorDefinition.actorKind] + AgentDefinitions.kinds + ServingDefinitions.kinds
        guard let kind = kinds.first(where: { $0.lowercased() == (self.query["kind"] ?? "actor").lowercased() }) else {
            throw MeshError(.invalidArgument, "kind is one of \(kinds.joined(separator: ", "))")
        }
        return kind
    }
}
