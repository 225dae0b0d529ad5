internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshPlacement
internal import MeshSupport

/// Definitions: list, read, apply and delete.
struct DefinitionRoutes: RouteGroup {
    let control: any NodeControl
    let decode: DefinitionDecoder

    func register(in routes: inout Routes) {
        routes.add(.get, "/v1/definitions", label: "definitions", teams: .scoped, query: ["kind"]) {
            .json(["definitions": await CallerDefinitions(self.control, for: $0).list(kind: $0.kind)])
        }
        routes.add(
            .post, "/v1/definitions", label: "apply", teams: .scoped, query: ["dry_run", "watched"],
            options: [.body, .uninterrupted]
        ) {
            try await self.apply($0)
        }
        routes.add(.get, "/v1/definitions/{name}", label: "definitions", teams: .scoped, query: ["kind"]) {
            let definition = try await self.definition($0)
            let wantsYAML = $0.headers[.accept]?.contains("yaml") ?? false
            return wantsYAML ? .text(definition.source, type: "application/yaml") : .json(definition)
        }
        routes.add(
            .delete, "/v1/definitions/{name}", label: "delete", teams: .scoped, query: ["kind"], options: .uninterrupted
        ) {
            let isActor = DefinitionView.word($0.kind, names: ActorDefinition.actorKind)
            let key = isActor ? nil : try await self.definition($0).key
            try await CallerDefinitions(self.control, for: $0).delete(key ?? $0["name"])
            return Response(status: .noContent)
        }
    }

    private func apply(_ request: RoutedRequest) async throws -> Response {
        let isDryRun = try request.flag("dry_run")
        var files: DefinitionFiles
        if request.mediaType == DefinitionFiles.contentType {
            files = try DefinitionFiles(json: request.body)
        } else {
            var file = try DefinitionFiles.File(name: "", bytes: request.body)
            file.directory = HTTPField.Name(DefinitionFiles.directoryHeader).flatMap { request.headers[$0] }
                .flatMap { percentDecoded($0) }
            files = DefinitionFiles([file])
        }
        let table = CallerDefinitions(self.control, for: request)
        // A text that was copied from the builder must not replace a secret by its mask.
        for (index, file) in files.files.enumerated() where SecretMasks.occur(in: file.text) {
            let masks = await table.masks(for: file.text)
            do { files.files[index].text = try masks.restoring(file.text) } catch { throw MeshError(error) }
        }
        var definitions = try self.decode(files)
        if try request.flag("watched") { definitions = definitions.map(\.fromDirectory) }
        let views = try await table.apply(definitions, isDryRun: isDryRun)
        return .json(["definitions": views])
    }

    private func definition(_ request: RoutedRequest) async throws(MeshError) -> DefinitionView {
        let name = request["name"]
        let found = await CallerDefinitions(self.control, for: request).list(kind: request.kind).filter {
            $0.name == name
        }
        guard found.count <= 1 else {
            throw MeshError(.invalidArgument, "definitions of several kinds are named '\(name)'", hint: "give one kind")
        }
        guard let definition = found.first else {
            throw MeshError(
                .notFound, "there is no definition '\(name.prefix(64))'",
                hint: "'meshnode get' and GET /v1/definitions list them")
        }
        return definition
    }
}
