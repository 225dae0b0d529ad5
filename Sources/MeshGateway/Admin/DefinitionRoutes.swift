internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore

/// Definitions: list, read, apply and delete.
struct DefinitionRoutes: RouteGroup {
    let control: any NodeControl
    let decode: DefinitionDecoder

    func register(in routes: inout Routes) {
        routes.add(.get, "/v1/definitions", label: "definitions") { _ in
            .json(["definitions": await self.control.definitions()])
        }
        routes.add(.post, "/v1/definitions", label: "apply", query: ["dry_run"], options: [.body, .uninterrupted]) {
            try await self.apply($0)
        }
        routes.add(.get, "/v1/definitions/{name}", label: "definitions") { try await self.definition($0["name"], $0) }
        routes.add(.delete, "/v1/definitions/{name}", label: "delete", options: .uninterrupted) {
            try await self.control.delete(definition: $0["name"])
            return Response(status: .noContent)
        }
    }

    private func apply(_ request: RoutedRequest) async throws -> Response {
        let isDryRun = try request.flag("dry_run")
        let definitions =
            if request.headers[.contentType]?.hasPrefix(DefinitionFiles.contentType) == true {
                try DefinitionFiles(json: request.body).definitions(using: self.decode)
            } else {
                try self.decode(request.body)
            }
        let views = isDryRun ? try await self.control.preview(definitions) : try await self.control.apply(definitions)
        return .json(["definitions": views])
    }

    /// As JSON, or the document itself for whoever asks for YAML.
    private func definition(_ name: String, _ request: RoutedRequest) async throws -> Response {
        guard let definition = await self.control.definitions().first(where: { $0.name == name }) else {
            throw MeshError(
                .notFound, "there is no definition '\(name.prefix(64))'",
                hint: "'meshnode get' and GET /v1/definitions list them")
        }
        let wantsYAML = request.headers[.accept]?.contains("yaml") ?? false
        return wantsYAML ? .text(definition.source, type: "application/yaml") : .json(definition)
    }
}
