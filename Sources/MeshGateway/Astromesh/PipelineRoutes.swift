internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshKnowledge

/// Astromesh's routes that create, replace and delete a RAG pipeline. They change its definition.
struct PipelineRoutes: RouteGroup {
    let control: any NodeControl
    let decode: DefinitionDecoder

    func register(in routes: inout Routes) {
        let writes: Route.Options = [.body, .uninterrupted]
        routes.add(.post, "/v1/rag/pipelines", label: "rag", teams: .scoped, options: writes) {
            let (name, file) = try Self.document(of: $0)
            guard await !self.exists(name, for: $0) else {
                throw MeshError(
                    .conflict, "the RAG pipeline '\(name)' exists", hint: "replace it with PUT /v1/rag/pipelines/NAME")
            }
            try await CallerDefinitions(self.control, for: $0).apply(self.decode(DefinitionFiles([file])))
            return .json(["name": name, "status": "created"], status: .created)
        }
        routes.add(.put, "/v1/rag/pipelines/{name}", label: "rag", teams: .scoped, options: writes) {
            try await self.require($0["name"], for: $0)
            let (name, file) = try Self.document(of: $0)
            guard name == $0["name"] else {
                throw MeshError(.invalidArgument, "metadata.name differs from the name in the path")
            }
            try await CallerDefinitions(self.control, for: $0).apply(self.decode(DefinitionFiles([file])))
            return .json(["name": name, "status": "updated"])
        }
        routes.add(.delete, "/v1/rag/pipelines/{name}", label: "rag", teams: .scoped, options: .uninterrupted) {
            try await self.require($0["name"], for: $0)
            try await CallerDefinitions(self.control, for: $0).delete(RAGSpec.key(of: $0["name"]))
            return .json(["name": $0["name"], "status": "deleted"])
        }
    }

    private static func document(of request: RoutedRequest) throws -> (name: String, file: DefinitionFiles.File) {
        guard let body = (try? JSON.decode(JSONValue.self, from: request.body))?.object,
            let name = body["metadata"]?["name"]?.string, body["kind"]?.string ?? RAGSpec.kind == RAGSpec.kind
        else {
            throw MeshError(
                .invalidArgument, "the body is not a RAG pipeline in JSON",
                hint: #"send {"kind": "RAGPipeline", "metadata": {"name": "docs"}, "spec": {…}}"#)
        }
        let document = body.merging(["apiVersion": "astromesh/v1", "kind": .string(RAGSpec.kind)]) { own, _ in own }
        return (name, DefinitionFiles.File(name: "", text: JSONValue.object(document).json))
    }

    private func exists(_ name: String, for request: RoutedRequest) async -> Bool {
        await CallerDefinitions(self.control, for: request).list(kind: RAGSpec.kind).contains { $0.name == name }
    }

    private func require(_ name: String, for request: RoutedRequest) async throws {
        guard await self.exists(name, for: request) else {
            throw MeshError(
                .notFound, "there is no RAG pipeline '\(name.prefix(64))'", hint: "GET /v1/rag/pipelines lists them")
        }
    }
}
