package import MeshAPI
internal import MeshCore
package import MeshModels
internal import MeshRuns
internal import MeshServices
internal import MeshStore

/// The passages of one semantic memory or one RAG pipeline, in the mesh or in an external store.
package struct VectorCollection: Sendable {
    /// The size limit for the texts and vectors of one entry of the log, or of one request to an external store.
    private static let batchBytesMax = 256 << 10

    /// `semantic` or `rag`.
    let set: String
    package let name: String
    package let embeddings: EmbeddingSpec
    package let external: (any ExternalVectorStore)?
    package let service: MemoryService
    /// Each passage is embedded with its document's name, because no search by words would find that.
    var embedsNames = false

    private var log: MemoryLog { MemoryLog(actors: self.service.actors, path: SystemPath.memory(self.set, self.name)) }
    private var owner: String { "\(self.set)/\(self.name)" }
    /// Selects its points in an external store.
    private var own: [String: JSONValue] { [VectorPoint.ownerKey: .string(self.owner)] }
    /// Ollama takes a name with and without its default tag.
    private var model: String { self.embeddings.model.replacing(":latest", with: "") }

    /// Replaces the passages of `source`. Returns false if it already had exactly these.
    @discardableResult
    package func store(_ texts: [String], source: String, scope: String?, metadata: [String: JSONValue]) async throws
        -> Bool
    {
        guard !texts.isEmpty else {
            guard try await self.has(source) else { return false }
            try await self.remove(source: source)
            return true
        }
        let content: JSONValue = [.array(texts.map(JSONValue.string)), .object(metadata)]
        let version = try await BlockingWork.run { _ in
            digest(self.embeddings.model + self.embeddings.document.fingerprint, scope ?? "", content.canonical)
        }
        var dimension: Int?
        if self.external == nil {
            let index = try await self.service.indexes.current(of: self.log)
            guard !index.contains(source, version: version) else { return false }
            guard index.bytes < VectorIndexCache.collectionBytesMax else {
                throw AgentError(
                    .tooLarge, "\(self.owner) has reached \(VectorIndexCache.collectionBytesMax >> 20) MiB",
                    hint: "delete documents, or use the backend pgvector, qdrant or chroma")
            }
            dimension = index.dimension
        } else if self.set == "rag", try await self.externalStoreHas(source, version: version, count: texts.count) {
            try await self.removeReplaced(source: source, keeping: version)
            return false
        }
        // Everything is embedded first, so that a failure of the model leaves the old version whole.
        let name = self.embedsNames ? RAGDocument.name(of: source) : ""
        let named = name.isEmpty ? texts : texts.map { name + "\n" + $0 }
        let vectors = try await self.service.models.embed(named, with: self.embeddings)
        try self.check(vectors[0], fits: dimension)
        let empty = VectorBatch(
            source: source, version: version, model: self.model, scope: scope, metadata: metadata, total: texts.count)
        for range in Self.ranges(of: texts, vectorBytes: 4 * vectors[0].count) {
            if let external = self.external {
                let points = range.map { VectorPoint(texts[$0], vectors[$0], chunk: $0, of: empty, owner: self.owner) }
                try await external.upsert(points, using: self.service.models.http)
            } else {
                var batch = empty
                batch.first = range.lowerBound
                for index in range { batch.append(texts[index], vectors[index]) }
                try await self.log.append(batch)
            }
        }
        try await self.removeReplaced(source: source, keeping: version)
        return true
    }

    /// Without a source, removes all passages. In an external store, those that others have written stay.
    package func remove(source: String?) async throws {
        if self.external == nil {
            guard let source else { return try await self.log.send(.clear) }
            try await self.log.append(VectorBatch(source: source), isRemoval: true)
        }
        try await self.removeReplaced(source: source, keeping: nil)
    }

    /// Removes the documents that match one of the filters from a collection in the mesh, or only those of some sources.
    package static func remove(
        _ filters: [PassageFilter], from sources: Set<String>? = nil, inLog log: MemoryLog, in service: MemoryService
    ) async throws {
        for head in try await service.indexes.current(of: log).heads
        where sources?.contains(head.source) != false && filters.contains(where: { $0.matches(head) }) {
            try await log.append(VectorBatch(source: head.source), isRemoval: true)
        }
        try await service.indexes.collectGarbage(in: log)
    }

    package func removeFromExternalStore(_ filters: [PassageFilter]) async throws {
        for filter in filters {
            let fields = filter.fields.merging(self.own) { $1 }
            try await self.external?.remove(matching: fields, keeping: nil, using: self.service.models.http)
        }
    }

    package func documents() async throws -> [RAGDocument] {
        guard let external = self.external else {
            return try await self.service.indexes.current(of: self.log).heads.map {
                RAGDocument(source: $0.source, stored: $0.metadata, chunks: $0.total)
            }
        }
        let filter = self.own
        return try await external.metadata(ofChunk: 0, matching: filter, using: self.service.models.http).map {
            RAGDocument(source: $0["source"]?.text ?? "", stored: $0.object?.dictionary ?? [:], chunks: nil)
        }
    }

    /// By vectors, among the passages that match one of the filters.
    package func search(_ query: String, among filters: [PassageFilter] = [PassageFilter()], limit: Int) async throws
        -> [Passage]
    {
        try await self.search([SearchQuery(text: query)], among: filters, Ranking(limit: limit)) ?? []
    }

    /// Nil if there are no passages to search. An external store is searched by vectors in every mode.
    package func search(
        _ queries: [SearchQuery], among filters: [PassageFilter], _ ranking: Ranking, reranker: Reranker? = nil
    ) async throws -> [Passage]? {
        let queries = queries.filter { !$0.text.allSatisfy(\.isWhitespace) }
        guard !queries.isEmpty, !filters.isEmpty else { return [] }
        let texts = queries.flatMap { [$0.text] + $0.context }.reduce(into: [String]()) {
            if !$0.contains($1) { $0.append($1) }
        }
        let embedded = try await self.service.models.embed(texts, as: self.embeddings.query, with: self.embeddings)
        let vectors = Dictionary(uniqueKeysWithValues: zip(texts, embedded))
        var results: [[Passage]] = []
        var first = ranking
        first.limit = max(ranking.limit, reranker?.candidates ?? 0)
        for query in queries {
            let vector = SearchQuery.combined(([query.text] + query.context).compactMap { vectors[$0] })
            guard let found = try await self.search(query, vector: vector, among: filters, first) else { return nil }
            results.append(try await reranker?.best(ranking.limit, of: found, for: query) ?? found)
        }
        return results.count == 1 ? results[0] : results.interleaved(limit: ranking.limit)
    }

    private func search(_ query: SearchQuery, vector: [Float], among filters: [PassageFilter], _ ranking: Ranking)
        async throws -> [Passage]?
    {
        var found: [Passage] = []
        if let external = self.external {
            for filter in filters {
                // Qdrant also matches a list that contains the value, which the other stores do not.
                found += try await external.search(
                    vector, matching: filter.fields, limit: ranking.limit, using: self.service.models.http
                ).filter { passage in filter.metadata.keys.allSatisfy { passage.metadata[$0]?.array == nil } }
            }
            guard !found.isEmpty else { return nil }
            found = Array(found.sorted { $0.score > $1.score }.prefix(ranking.limit))
            for index in found.indices {
                try self.check(madeBy: found[index].metadata.removeValue(forKey: VectorPoint.modelKey)?.string)
            }
            found.removeAll { $0.score < ranking.threshold }
        } else {
            let index = try await self.service.indexes.current(of: self.log)
            try self.check(vector, fits: index.dimension)
            try self.check(madeBy: index.model(otherThan: self.model))
            guard index.dimension != nil else { return nil }
            found = try await index.search(query, vector: vector, among: filters, ranking)
        }
        for index in found.indices { found[index].metadata[PassageFilter.userKey] = nil }
        return found
    }

    private func has(_ source: String) async throws -> Bool {
        guard let external = self.external else {
            return try await self.service.indexes.current(of: self.log).contains(source)
        }
        let filter = self.own.merging(["source": .string(source)]) { $1 }
        return try await !external.metadata(ofChunk: 0, matching: filter, using: self.service.models.http).isEmpty
    }

    /// Points are written in order, so a version is whole if it has the first and the last.
    private func externalStoreHas(_ source: String, version: String, count: Int) async throws -> Bool {
        let filter = self.own.merging(["source": .string(source), VectorPoint.versionKey: .string(version)]) { $1 }
        for chunk in Set([0, count - 1]) {
            let found = try await self.external?.metadata(
                ofChunk: chunk, matching: filter, using: self.service.models.http)
            guard found?.isEmpty == false else { return false }
        }
        return true
    }

    private func removeReplaced(source: String?, keeping version: String?) async throws {
        guard let external = self.external else { return try await self.service.indexes.collectGarbage(in: self.log) }
        var filter = self.own
        filter["source"] = source.map(JSONValue.string)
        try await external.remove(matching: filter, keeping: version, using: self.service.models.http)
    }

    private func check(_ vector: [Float], fits dimension: Int?) throws {
        guard let dimension, dimension != vector.count else { return }
        throw AgentError(
            .dimensionMismatch,
            "\(self.owner) holds vectors of \(dimension) numbers, and '\(self.embeddings.model)' makes \(vector.count)",
            hint: self.changeHint)
    }

    /// Vectors of two models may have the same length, and then their scores look real and mean nothing.
    private func check(madeBy model: String?) throws {
        guard let model, model != self.model else { return }
        throw AgentError(
            .dimensionMismatch,
            "\(self.owner) holds vectors of '\(model.prefix(128))', which cannot be compared with those of '\(self.model)'",
            hint: self.changeHint)
    }

    private var changeHint: String {
        "use the earlier embedding model, or "
            + (self.set == "rag"
                ? "run 'meshnode rag remove \(self.name) --all' and add the documents again"
                : "delete the memories with DELETE /v1/memory/\(self.name)/semantic")
    }

    private static func ranges(of texts: [String], vectorBytes: Int) -> [Range<Int>] {
        var ranges = [Range<Int>]()
        var start = 0
        var bytes = 0
        for (index, text) in texts.enumerated() {
            bytes += JSON.encode(text).count + vectorBytes
            guard bytes >= self.batchBytesMax || index == texts.count - 1 else { continue }
            ranges.append(start..<index + 1)
            start = index + 1
            bytes = 0
        }
        return ranges
    }
}
