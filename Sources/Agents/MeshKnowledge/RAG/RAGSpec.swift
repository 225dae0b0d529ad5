internal import MeshAPI
internal import MeshCore
public import MeshDocuments
package import MeshModels
public import MeshPlacement
internal import MeshRuns

/// A definition of `kind: RAGPipeline`.
public struct RAGSpec: Sendable {
    public static let kind = "RAGPipeline"
    public static let resultsMax = 100

    package let name: String
    let chunker: Chunker
    package let embeddings: EmbeddingSpec
    package let store: (any ExternalVectorStore)?
    package let mode: Ranking.Mode
    package let results: Int
    package let threshold: Double
    let reranker: RerankerSpec?
    /// How many passages the reranker chooses from.
    let candidates: Int

    package var references: [ModelReferences] {
        [self.embeddings.references] + (self.reranker.map { [$0.references] } ?? [])
    }

    /// Pipelines have their own set of names in the table of definitions.
    public static func key(of name: String) -> String { "ragpipeline/" + name }

    public static func definition(_ part: DocumentParser.Part) throws(DocumentError) -> ActorDefinition {
        let (fields, json) = try part.document.compile(Fields.self)
        let key = Self.key(of: fields.spec.name)
        guard let path = try? PathPattern("/meshnode/" + key) else { preconditionFailure("not a name: \(key)") }
        return ActorDefinition(
            name: key, path: path, handler: .named(kind: self.kind, spec: Array(json.canonical.utf8)), source: part.text
        )
    }

    /// What `meshnode apply` says about a pipeline. Empty for other kinds.
    package static func warnings(for definition: ActorDefinition) -> [String] {
        Self.document(of: definition)?.warnings(decoding: Fields.self) ?? []
    }

    /// The settings of a pipeline that cannot take effect. Empty for other kinds.
    package static func faults(of definition: ActorDefinition) -> [DocumentError] {
        Self.document(of: definition)?.faults(decoding: Fields.self) ?? []
    }

    package static func read(_ definition: ActorDefinition) throws -> RAGSpec? {
        try Self.document(of: definition)?.decode(Fields.self).spec
    }

    private static func document(of definition: ActorDefinition) -> Document? {
        guard case .named(self.kind, let compiled) = definition.handler else { return nil }
        return (try? JSON.decode(JSONValue.self, from: compiled)).map { Document($0) }
    }

    package struct Fields: Decodable {
        package let spec: RAGSpec

        package init(from decoder: any Decoder) throws {
            let top = try FieldReader(decoder)
            _ = try top.requiredChoice("apiVersion", among: ["meshnode/v1", "astromesh/v1"])
            _ = try top.requiredChoice("kind", among: [RAGSpec.kind])
            let metadata = try top.requiredSection("metadata")
            for key in ["version", "namespace", "description"] { _ = try metadata.optional(key, as: String.self) }
            _ = try metadata.optional("labels", as: [String: String].self)
            let spec = try top.requiredSection("spec")
            let reranker = try RerankerSpec.read(in: spec)
            let retrieval = try spec.section("retrieval")
            let store = try spec.section("vector_store").flatMap(VectorStores.read)
            let mode = try retrieval?.newer("mode") { () -> Ranking.Mode? in
                let word = try retrieval?.choice("mode", among: Ranking.Mode.allCases.map(\.rawValue))
                let mode = word.flatMap(Ranking.Mode.init)
                guard let retrieval, store != nil, mode ?? .vectors != .vectors else { return mode }
                throw retrieval.error(
                    "mode", "must be 'vectors' with an external store", hint: "remove vector_store to search by words")
            }
            // As in Astromesh, `retrieval.top_k` counts the candidates if there is a reranker.
            let retrieved = try retrieval?.integer("top_k", in: 1...RAGSpec.resultsMax) ?? (reranker == nil ? 5 : 20)
            let results = reranker.map { $0.results ?? min(5, retrieved) } ?? retrieved
            if reranker != nil, retrieved <= results {
                spec.warn("reranking", "only changes the order of \(results) passages; raise spec.retrieval.top_k")
            }
            self.spec = RAGSpec(
                name: try metadata.agentName("name"),
                chunker: try Chunker(spec.section("chunking")), embeddings: try spec.required("embeddings"),
                store: store, mode: mode ?? .hybrid,
                results: results, threshold: try retrieval?.similarityThreshold() ?? -1, reranker: reranker,
                candidates: retrieved)
        }
    }
}
