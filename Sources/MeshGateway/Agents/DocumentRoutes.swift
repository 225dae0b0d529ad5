internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshKnowledge

// The documents of a RAG pipeline.
extension MemoryRoutes {
    @Sendable static func documents(_ request: RoutedRequest, _ memory: MemoryService) async throws -> Response {
        let limit = try request.number("limit", in: 1...10_000) ?? 1_000
        let documents = try await memory.pipeline(request["name"]).documents(
            after: request.value("after"), limit: limit)
        return .json(documents)
    }

    /// The body is the file.
    func putDocument(_ request: RoutedRequest, _ memory: MemoryService) async throws -> Response {
        let pipeline = try memory.pipeline(request["name"])
        guard let source = request.value("source") else {
            throw MeshError(.invalidArgument, "the parameter 'source' is missing", hint: "add ?source=manual.pdf")
        }
        guard let metadata = try? JSON.decode([String: JSONValue].self, from: (request.query["metadata"] ?? "{}").utf8)
        else {
            throw MeshError(.invalidArgument, "the parameter 'metadata' is a JSON object")
        }
        var bytes: [UInt8] = []
        while bytes.count <= DocumentFormat.bytesMax, let piece = try await request.upload() { bytes += piece }
        return .json(
            try await pipeline.ingest(
                file: bytes, source: source, path: request.value("path"), metadata: metadata,
                encoding: request.value("encoding"), guardian: self.tools.guardian))
    }
}
