internal import MeshModels
internal import MeshRuns

/// Chooses the results of a search from its candidates, with a model that reads the query together with each of them.
package struct Reranker: Sendable {
    /// Small models read about 500 tokens, and the passage needs most of them.
    private static let contextLengthMax = 300

    let spec: RerankerSpec
    let candidates: Int
    let models: ModelClient

    /// The best first. Their scores stay the cosines, since each server has its own scale.
    func best(_ limit: Int, of passages: [Passage], for query: SearchQuery) async throws -> [Passage] {
        // A follow-up question means little without the exchange before it.
        let context = query.context.first.map { $0.clipped(to: Self.contextLengthMax) + "\n" } ?? ""
        // The search may have found a passage by its document's name.
        let texts = passages.map { passage -> String in
            let name = RAGDocument.name(of: passage.source)
            return name.isEmpty ? passage.content : name + "\n" + passage.content
        }
        let order = try await self.models.rerank(texts, for: context + query.text, limit: limit, with: self.spec)
        return order.map { passages[$0] }
    }
}
