internal import MeshAPI
internal import MeshDocuments
internal import MeshModels
internal import NIOHTTP1

/// A collection of Qdrant 1.10 or later. The text is the payload's `content`.
struct QdrantStore: ExternalVectorStore {
    private let server: VectorServer
    private let path: String

    init(_ fields: FieldReader, collection: String) throws {
        let url: Endpoint = try fields.optional("url") ?? Endpoint("http://localhost:6333")
        self.server = VectorServer(
            name: "Qdrant", url: url, keySource: try APIKey.Source(in: fields, sentTo: [url]), keyHeader: "api-key")
        self.path = "/collections/" + collection
    }

    func upsert(_ points: [VectorPoint], using http: OutboundClient) async throws {
        let list = points.map { point -> JSONValue in
            let payload = point.metadata.merging(["content": .string(point.content)]) { $1 }
            return ["id": .string(point.id), "vector": point.vector.json, "payload": .object(payload)]
        }
        let (path, body): (String, JSONValue) = (self.path + "/points?wait=true", ["points": .array(list)])
        guard try await self.server.send(.PUT, path, body, mayBeMissing: true, using: http) == nil else { return }
        let settings: JSONValue = ["vectors": ["size": .integer(points[0].vector.count), "distance": "Cosine"]]
        do { try await self.server.send(.PUT, self.path, settings, using: http) } catch {
            // Another writer may have created it.
            guard try await self.server.send(.GET, self.path, mayBeMissing: true, using: http) != nil else {
                throw error
            }
        }
        try await self.server.send(.PUT, path, body, using: http)
    }

    func remove(matching filter: [String: JSONValue], keeping version: String?, using http: OutboundClient) async throws
    {
        let kept = version.map { [VectorPoint.versionKey: JSONValue.string($0)] } ?? [:]
        let body: JSONValue = ["filter": ["must": Self.conditions(filter), "must_not": Self.conditions(kept)]]
        try await self.post("/points/delete?wait=true", body, filtering: filter.merging(kept) { $1 }, using: http)
    }

    func search(_ vector: [Float], matching filter: [String: JSONValue], limit: Int, using http: OutboundClient)
        async throws
        -> [Passage]
    {
        let body: JSONValue = [
            "query": vector.json, "limit": .integer(limit), "with_payload": true,
            "filter": ["must": Self.conditions(filter)],
        ]
        let answer = try await self.post("/points/query", body, filtering: filter, using: http)
        return (answer?["result"]?["points"]?.array ?? []).map {
            Passage(
                id: $0["id"]?.text ?? "", content: $0["payload"]?["content"]?.text ?? "",
                score: $0["score"]?.double ?? 0,
                metadata: $0["payload"]?.object?.dictionary ?? [:])
        }
    }

    func metadata(ofChunk chunk: Int, matching filter: [String: JSONValue], using http: OutboundClient) async throws
        -> [JSONValue]
    {
        let filter = filter.merging(["chunk": .integer(chunk)]) { $1 }
        var found = [JSONValue]()
        var offset = JSONValue.null
        repeat {
            let body: JSONValue = [
                "filter": ["must": Self.conditions(filter)], "limit": 256, "offset": offset, "with_payload": true,
            ]
            let page = try await self.post("/points/scroll", body, filtering: filter, using: http)?[
                "result"]
            found += (page?["points"]?.array ?? []).compactMap { $0["payload"] }
            offset = page?["next_page_offset"] ?? .null
        } while offset != .null
        return found
    }

    /// In strict mode, as on Qdrant Cloud, a filter needs an index of each key. Nil if the collection is missing.
    @discardableResult
    private func post(
        _ operation: String, _ body: JSONValue, filtering filter: [String: JSONValue], using http: OutboundClient
    )
        async throws -> JSONValue?
    {
        do {
            return try await self.server.send(.POST, self.path + operation, body, mayBeMissing: true, using: http)
        } catch let error as AgentError where error.message.lowercased().contains("index required") {
            for (key, value) in filter.sorted(by: { $0.key < $1.key }) {
                let schema: JSONValue = value.bool != nil ? "bool" : value.string != nil ? "keyword" : "integer"
                let index: JSONValue = [
                    "field_name": .string(key), "field_schema": schema,
                ]
                try await self.server.send(.PUT, self.path + "/index?wait=true", index, using: http)
            }
            return try await self.server.send(.POST, self.path + operation, body, mayBeMissing: true, using: http)
        }
    }

    private static func conditions(_ filter: [String: JSONValue]) -> JSONValue {
        .array(filter.map { ["key": .string($0.key), "match": ["value": $0.value]] })
    }
}
