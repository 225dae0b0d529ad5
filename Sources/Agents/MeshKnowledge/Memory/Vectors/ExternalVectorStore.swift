internal import AsyncHTTPClient
package import MeshAPI
internal import MeshDocuments
internal import MeshEngine
package import MeshModels
internal import MeshRuns
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

/// A vector database. A filter lists values that a point's metadata must have. A missing collection counts as empty.
package protocol ExternalVectorStore: Sendable {
    /// Creates the collection if necessary.
    func upsert(_ points: [VectorPoint], using http: OutboundClient) async throws
    /// Removes the points that match, except those of one version.
    func remove(matching filter: [String: JSONValue], keeping version: String?, using http: OutboundClient) async throws
    /// The metadata of the points that match and have this position in their document.
    func metadata(ofChunk chunk: Int, matching filter: [String: JSONValue], using http: OutboundClient) async throws
        -> [JSONValue]
    /// The best first.
    func search(_ vector: [Float], matching filter: [String: JSONValue], limit: Int, using http: OutboundClient)
        async throws
        -> [Passage]
}

enum VectorStores {
    /// Reads `backend` and the fields beside it. Nil stands for the mesh's own store.
    static func read(_ fields: FieldReader) throws -> (any ExternalVectorStore)? {
        let backend = try fields.choice(
            "backend",
            among: ["mesh", "pgvector", "qdrant", "chroma", "chromadb"]
                + ["faiss", "redis", "sqlite", "postgres", "memory", "in_memory"])
        let collection = try fields.optional("collection") ?? "meshnode"
        guard collection.isIdentifier(bytesMax: 63, punctuation: "_-") else {
            throw fields.error("collection", "is not a valid name", hint: "use up to 63 letters, digits, '_' and '-'")
        }
        switch backend {
        case "pgvector":
            return PgvectorStore(database: try PostgresDatabase(fields, urlField: "dsn"), table: collection)
        case "qdrant": return try QdrantStore(fields, collection: collection)
        // Without a server, Astromesh embeds Chroma in its own process.
        case "chroma" where try fields.has("url") || fields.has("host"),
            "chromadb" where try fields.has("url") || fields.has("host"):
            return try ChromaStore(fields, collection: collection)
        default:
            try fields.ignoreBackend()
            return nil
        }
    }
}

/// A passage as an external store holds it.
package struct VectorPoint: Sendable {
    static let ownerKey = "meshnode_owner"
    static let scopeKey = "meshnode_scope"
    static let versionKey = "meshnode_version"
    static let modelKey = "meshnode_model"

    /// In the form of a UUID, which Qdrant requires.
    var id: String
    var content: String
    var vector: [Float]
    var metadata: [String: JSONValue]

    init(_ content: String, _ vector: [Float], chunk: Int, of document: VectorBatch, owner: String) {
        let digits = Array(digest(owner, document.source, String(chunk)))
        self.id = [0..<8, 8..<12, 12..<16, 16..<20, 20..<32].map { String(digits[$0]) }.joined(separator: "-")
        self.content = content
        self.vector = vector
        self.metadata = document.metadata
        (self.metadata["source"], self.metadata["chunk"]) = (.string(document.source), .integer(chunk))
        (self.metadata[Self.ownerKey], self.metadata[Self.versionKey]) = (.string(owner), .string(document.version))
        self.metadata[Self.modelKey] = document.model.map(JSONValue.string)
        self.metadata[Self.scopeKey] = document.scope.map(JSONValue.string)
    }
}

extension Passage {
    /// From a point of an external store, which another program may have written.
    init(id: String, content: String, score: Double, metadata: [String: JSONValue]) {
        let hidden = ["source", "chunk", "content", VectorPoint.ownerKey, VectorPoint.scopeKey, VectorPoint.versionKey]
        self.init(
            content: content, score: score, source: metadata["source"]?.text ?? id,
            chunk: metadata["chunk"]?.integer ?? 0, metadata: metadata.filter { !hidden.contains($0.key) })
    }
}

extension [Float] {
    package var json: JSONValue { .array(self.map { .number(Double($0)) }) }
}

/// The HTTP API of a vector database.
struct VectorServer: Sendable {
    private static let timeout = Duration.seconds(30)

    let name: String
    let url: Endpoint
    let keySource: APIKey.Source?
    let keyHeader: String

    /// Nil for the status 404, if `mayBeMissing`.
    @discardableResult
    func send(
        _ method: HTTPMethod, _ path: String, _ body: JSONValue? = nil, mayBeMissing: Bool = false,
        using http: OutboundClient
    ) async throws -> JSONValue? {
        let subject = "\(self.name) at \(self.url)"
        let key = try await self.keySource?.resolve()
        var request = HTTPClientRequest(
            posting: body ?? .null, to: self.url.appending(path), key: key, in: self.keyHeader)
        request.method = method
        if body == nil { request.body = nil }
        let (status, bytes): (UInt, [UInt8])
        do {
            (status, bytes) = try await withTimeout(Self.timeout) { [request] in
                let response = try await http.execute(request, deadline: .distantFuture)
                let bytes = try await response.body.first(bytes: 16 << 20)
                return (response.status.code, bytes)
            }
        } catch is TimedOut {
            throw AgentError(.storeFailed, "\(subject) did not answer within \(Self.timeout)")
        } catch {
            try Task.checkCancellation()
            let failure = NetworkFailure(error, hiding: key)
            throw AgentError(.storeFailed, "\(subject): \(failure.message)", hint: failure.hint)
        }
        if [401, 403].contains(status), let source = self.keySource {
            await RefusedCredential.report(source.description, by: subject, status: status)
        }
        if status == 404, mayBeMissing { return nil }
        guard (200..<300).contains(status),
            let answer = try? JSON.decode(JSONValue.self, from: key?.echoes?.redact(bytes) ?? bytes)
        else {
            throw AgentError(.storeFailed, "\(subject) answered HTTP \(status): \(excerpt(of: bytes, hiding: key))")
        }
        return answer
    }
}
