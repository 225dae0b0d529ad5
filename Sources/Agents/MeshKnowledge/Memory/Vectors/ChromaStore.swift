internal import MeshAPI
internal import MeshDocuments
internal import MeshModels
internal import MeshRuns
internal import NIOHTTP1

/// A collection of a Chroma server, through version 2 of its API.
struct ChromaStore: ExternalVectorStore {
    private let server: VectorServer
    /// The path of the database's collections.
    private let collections: String
    private let collection: String

    init(_ fields: FieldReader, collection: String) throws {
        let port = try fields.integer("port", in: 1...65_535) ?? 8_000
        guard
            let url: Endpoint = try fields.optional("url")
                ?? (try? Endpoint("http://\(fields.required("host", as: String.self)):\(port)"))
        else { throw fields.error("host", "is not a host name") }
        self.server = VectorServer(
            name: "Chroma", url: url, keySource: try APIKey.Source(in: fields, sentTo: [url]),
            keyHeader: "X-Chroma-Token")
        self.collection = collection
        func name(_ field: String) throws -> String {
            let name = try fields.optional(field) ?? "default_" + field
            guard name.isIdentifier(bytesMax: 512, punctuation: "._-"), !name.hasPrefix(".") else {
                throw fields.error(field, "is not a valid name", hint: "use letters, digits, '.', '_' and '-'")
            }
            return name
        }
        self.collections = "/api/v2/tenants/\(try name("tenant"))/databases/\(try name("database"))/collections"
    }

    func upsert(_ points: [VectorPoint], using http: OutboundClient) async throws {
        let ids = JSONValue.array(points.map { .string($0.id) })
        // Chroma merges metadata, so a key that a document has lost would still match filters. Null removes it.
        let stored = try await self.post("get", ["ids": ids, "include": ["metadatas"]], using: http)
        let earlier = Dictionary(zip(stored?["ids"]?.array ?? [], stored?["metadatas"]?.array ?? [])) { $1 }
        let metadata = points.map { point in
            let removed = earlier[.string(point.id)]?.object?.dictionary.mapValues { _ in JSONValue.null } ?? [:]
            // It holds only scalars.
            let own = point.metadata.mapValues { $0.bool != nil || $0.double != nil ? $0 : JSONValue.string($0.text) }
            return removed.merging(own) { $1 }
        }
        let body: JSONValue = [
            "ids": ids, "embeddings": .array(points.map(\.vector.json)),
            "documents": .array(points.map { .string($0.content) }),
            "metadatas": .array(metadata.map(JSONValue.object)),
        ]
        try await self.post("upsert", body, using: http)
    }

    func remove(matching filter: [String: JSONValue], keeping version: String?, using http: OutboundClient) async throws
    {
        try await self.post("delete", ["where": Self.clause(filter, except: version)], using: http)
    }

    func search(_ vector: [Float], matching filter: [String: JSONValue], limit: Int, using http: OutboundClient)
        async throws
        -> [Passage]
    {
        let body: JSONValue = [
            "query_embeddings": [vector.json], "n_results": .integer(limit), "where": Self.clause(filter, except: nil),
            "include": ["documents", "metadatas", "embeddings"],
        ]
        let answer = try await self.post("query", body, using: http)
        let columns = ["ids", "documents", "metadatas", "embeddings"].map { answer?[$0]?.array?.first?.array ?? [] }
        let passages = (0..<(columns.map(\.count).min() ?? 0)).map { row in
            // An existing collection may measure another distance, so the cosine is computed here.
            let stored = (columns[3][row].array ?? []).compactMap(\.double)
            let product = zip(stored, vector).reduce(0.0) { $0 + $1.0 * Double($1.1) }
            let length = stored.reduce(0.0) { $0 + $1 * $1 }.squareRoot()
            return Passage(
                id: columns[0][row].text, content: columns[1][row].string ?? "",
                score: length.isNormal ? product / length : 0, metadata: columns[2][row].object?.dictionary ?? [:])
        }
        return passages.sorted { $0.score > $1.score }
    }

    func metadata(ofChunk chunk: Int, matching filter: [String: JSONValue], using http: OutboundClient) async throws
        -> [JSONValue]
    {
        let clause: JSONValue = ["$and": [Self.clause(filter, except: nil), ["chunk": ["$eq": .integer(chunk)]]]]
        var found: [JSONValue] = []
        while true {
            let body: JSONValue = [
                "where": clause, "include": ["metadatas"], "limit": 256, "offset": .integer(found.count),
            ]
            let page = try await self.post("get", body, using: http)?["metadatas"]?.array ?? []
            found += page
            guard page.count == 256 else { return found }
        }
    }

    @discardableResult
    private func post(_ operation: String, _ body: JSONValue, using http: OutboundClient) async throws -> JSONValue? {
        let settings: JSONValue = [
            "name": .string(self.collection), "get_or_create": true, "metadata": ["hnsw:space": "cosine"],
        ]
        guard let id = try await self.server.send(.POST, self.collections, settings, using: http)?["id"]?.string,
            id.isIdentifier(bytesMax: 64, punctuation: "-")
        else { throw AgentError(.storeFailed, "Chroma at \(self.server.url) did not name the collection's id") }
        return try await self.server.send(.POST, "\(self.collections)/\(id)/\(operation)", body, using: http)
    }

    private static func clause(_ filter: [String: JSONValue], except version: String?) -> JSONValue {
        var conditions = filter.map { JSONValue.object([$0.key: ["$eq": $0.value]]) }
        if let version { conditions.append(.object([VectorPoint.versionKey: ["$ne": .string(version)]])) }
        return conditions.count > 1 ? ["$and": .array(conditions)] : conditions.first ?? .null
    }
}
