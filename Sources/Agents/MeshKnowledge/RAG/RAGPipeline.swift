public import MeshAPI
package import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshModels
internal import MeshPlacement
internal import MeshRuns
internal import MeshServices
internal import MeshStore
package import MeshWorkers

/// A RAG pipeline: it cuts documents into passages, stores their vectors, and finds the passages for a question.
public struct RAGPipeline: Sendable {
    /// What an ingest has done.
    public struct Ingested: Codable, Sendable {
        public var pipeline: String
        public var source: String
        public var chunks: Int
        /// False if the pipeline had this version already.
        public var changed: Bool
        /// What was left out of a file.
        public var warnings: [String]?
    }

    private static let sourceBytesMax = 1_024
    private static let metadataBytesMax = 8 << 10

    package let spec: RAGSpec
    package let collection: VectorCollection

    private var reranker: Reranker? {
        self.spec.reranker.map {
            Reranker(spec: $0, candidates: self.spec.candidates, models: self.collection.service.models)
        }
    }

    /// Replaces the document with this source. Without a source, the text's digest stands for it.
    public func ingest(_ text: String, source: String?, metadata: [String: JSONValue], hasSheets: Bool = false)
        async throws -> Ingested
    {
        let source = source ?? metadata["source"]?.string ?? RAGDocument.unnamedPrefix + digest(text).prefix(16)
        guard (1...Self.sourceBytesMax).contains(source.utf8.count),
            JSON.encode(metadata).count <= Self.metadataBytesMax,
            JSONValue.object(metadata).depth <= 16
        else {
            throw MeshError(
                .invalidArgument,
                "a source has 1 to \(Self.sourceBytesMax) bytes, and metadata at most \(Self.metadataBytesMax >> 10) KiB in 16 levels"
            )
        }
        let (chunks, embeds) = try await BlockingWork.run { [chunker = self.spec.chunker] _ in
            guard Self.isText(text) else {
                throw MeshError(.invalidArgument, "the document is not text", hint: "extract its text first")
            }
            let whole = text.withLineFeeds
            let (text, embeds) = DataURLs.removed(from: whole).map { ($0, true) } ?? (whole, false)
            if hasSheets { return (CSVTable.passages(ofSheets: text, chunker), embeds) }
            let isTable = DocumentFormat(name: source) == .table
            return (isTable ? CSVTable(text).passages(chunker) : chunker.chunks(of: text), embeds)
        }
        let changed = try await self.collection.store(chunks, source: source, scope: nil, metadata: metadata)
        return Ingested(
            pipeline: self.spec.name, source: source, chunks: chunks.count, changed: changed,
            warnings: embeds ? ["left out: embedded images or files"] : nil)
    }

    /// Replaces the document with this source by the text of a file. The source's ending and the content give its format.
    package func ingest(
        file bytes: [UInt8], source: String, path: String?, metadata: [String: JSONValue] = [:],
        encoding: String? = nil, guardian: OrphanGuard?
    ) async throws -> Ingested {
        let document: DocumentText
        do {
            guard bytes.count <= DocumentFormat.bytesMax else { throw AgentError.documentTooLarge }
            guard let format = DocumentFormat(name: source, bytes: bytes) else { throw AgentError.notADocument }
            document = try await format.read(
                bytes, guardian: guardian, encoding: encoding.map(TextEncoding.init(named:)))
        } catch let error as AgentError {
            let code: MeshError.Code =
                error.has(.tooLarge) ? .tooLarge : error.has(.overloaded) ? .overloaded : .invalidArgument
            throw MeshError(code, error.message, hint: TextEncoding.hint(error.hint, orUse: "the parameter encoding"))
        }
        var ingested = try await self.ingest(
            document.text, source: source,
            metadata: metadata.merging(path.map { [RAGDocument.pathKey: .string($0)] } ?? [:]) { $1 },
            hasSheets: DocumentFormat(name: source) == .office("xlsx"))
        if !document.warnings.isEmpty { ingested.warnings = document.warnings + (ingested.warnings ?? []) }
        return ingested
    }

    /// By their sources. In an external store, those that others have written are left out.
    public func documents(after: String?, limit: Int) async throws -> RAGDocument.Page {
        let all = try await self.collection.documents().filter { $0.source > after ?? "" }.sorted {
            $0.source < $1.source
        }
        return RAGDocument.Page(
            documents: Array(all.prefix(limit)), next: all.count > limit ? all[limit - 1].source : nil)
    }

    /// The best first. `limit` replaces `retrieval.top_k`.
    public func query(_ text: String, limit: Int?, filter: MetadataFilter = MetadataFilter()) async throws -> [Passage]
    {
        try await self.search([SearchQuery(text: text)], for: text, limit: limit, filter: filter)
    }

    /// `text` stands for the queries in the step's record.
    package func search(_ queries: [SearchQuery], for text: String, limit: Int?, filter: MetadataFilter) async throws
        -> [Passage]
    {
        var input: JSONObject = ["query": .string(text), "pipeline": .string(self.spec.name)]
        input["filter"] = filter.isEmpty ? nil : filter.json
        StepActivity.current?.note(search: text, in: self.spec.name)
        StepActivity.current?.note(input: .object(input))
        let ranking = Ranking(mode: self.spec.mode, limit: limit ?? self.spec.results, threshold: self.spec.threshold)
        let found = try await self.collection.search(
            queries, among: filter.alternatives, ranking, reranker: self.reranker)
        // An external store does not say whether it is empty, or has nothing that matches.
        if found == nil, filter.isEmpty || self.spec.store == nil {
            StepActivity.current?.warn(Self.warning(ofEmpty: self.spec.name))
        }
        var passages = found ?? []
        for index in passages.indices { passages[index].metadata[RAGDocument.pathKey] = nil }
        StepFindings.current?.add(
            passages.map {
                RunSource(
                    $0.source.clipped(to: Self.sourceBytesMax), pipeline: self.spec.name, chunks: [$0.chunk],
                    score: $0.score)
            })
        StepActivity.current?.note(found: passages.map { ("\($0.source)#\($0.chunk)", $0.score, $0.content) })
        return passages
    }

    /// Searches with each of its models, and without a threshold. False if it has no documents.
    package func probe(_ text: String) async throws -> Bool {
        let found = try await self.collection.search(
            [SearchQuery(text: text)], among: [PassageFilter()], Ranking(limit: 1), reranker: self.reranker)
        return found?.isEmpty == false
    }

    package static func missing(_ name: String) -> MeshError {
        MeshError(
            .notFound, "there is no RAG pipeline '\(name.prefix(64))'",
            hint: "apply a definition of kind: RAGPipeline")
    }

    public static func warning(ofEmpty pipeline: String) -> String {
        "the RAG pipeline '\(pipeline)' has no documents; add some with 'meshnode rag sync \(pipeline) DIRECTORY'"
    }

    /// Removes one document, or all.
    public func remove(source: String?) async throws { try await self.collection.remove(source: source) }

    /// Binary data that was decoded as text has NUL, or many control and replacement characters. Logs have escapes.
    public static func isText(_ text: String) -> Bool {
        let odd = text.unicodeScalars.count {
            $0.value == 0xFFFD || $0.value < 0x20 && $0.value != 0x1B && !$0.properties.isWhitespace
        }
        return !text.utf8.contains(0) && odd <= text.utf8.count / 50
    }
}

extension MemoryService {
    public func pipeline(_ name: String) throws -> RAGPipeline {
        guard let definition = self.actors.mesh.definition(named: RAGSpec.key(of: name)), self.sees(definition),
            let spec = try RAGSpec.read(definition)
        else { throw RAGPipeline.missing(name) }
        for model in spec.references.flatMap(\.served) {
            guard let team = definition.team,
                !Namespaces(self.actors.mesh).isOpen(Namespaces.key(ofModel: model), to: team)
            else { continue }
            throw AgentError(.modelNotFound, "the model '\(model)' is no longer shared with the namespace \(team)")
        }
        let collection = VectorCollection(
            set: "rag", name: spec.name, embeddings: spec.embeddings, external: spec.store, service: self,
            embedsNames: spec.store != nil || spec.mode == .vectors)
        return RAGPipeline(spec: spec, collection: collection)
    }

    private func sees(_ definition: ActorDefinition) -> Bool {
        self.namespace == nil || self.namespace == definition.namespace
    }

    /// The definitions as JSON, by name.
    public func pipelines() -> [String: JSONValue] {
        self.actors.mesh.definitions(ofKind: RAGSpec.kind).reduce(into: [:]) { pipelines, definition in
            guard case .named(_, let compiled) = definition.handler, self.sees(definition) else { return }
            pipelines[ActorDefinition.name(inKey: definition.name)] = try? JSON.decode(from: compiled)
        }
    }
}
