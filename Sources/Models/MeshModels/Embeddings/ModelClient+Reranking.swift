internal import MeshAPI
internal import MeshCore
internal import MeshRuns
internal import MeshSupport

extension ModelClient {
    /// The positions of the `limit` texts that fit the query best, the best first.
    package func rerank(_ texts: [String], for query: String, limit: Int, with spec: RerankerSpec) async throws -> [Int]
    {
        let count = min(limit, texts.count)
        guard count > 0 else { return [] }
        var demand = spec.policy.request(for: spec.model, at: spec.endpoint, spec.access, label: spec.label)
        demand.code = .rerankingFailed
        demand.outputTokens = 0
        // The model reads the query again with each text.
        let bytes: Int = texts.reduce(0) { $0 + $1.utf8.count } + texts.count * query.utf8.count
        demand.tokens = bytes / RetryPolicy.bytesPerToken
        let documents = texts.map { JSONValue.string(Secrets.redactor.redact($0)) }
        let body: JSONObject = [
            "model": .string(spec.model), "query": .string(Secrets.redactor.redact(query)),
            "documents": .array(documents), "top_n": .integer(count),
        ]
        let response = try await self.postWithRetries(.object(body), spec, demand, mayShrink: false)
        let answer = (try? JSON.decode(JSONValue.self, from: response)) ?? .null
        let tokens = max(0, answer["usage"]?["total_tokens"]?.integer ?? demand.tokens)
        let price = spec.price ?? (input: 0, request: 0)
        let cost: Double = Double(tokens) * price.input / 1_000_000 + price.request
        self.capacity?.count(Usage(tokensIn: tokens, cost: cost), of: spec.model, isPriced: spec.price != nil)
        guard let order = Self.order(in: answer, of: texts.count), order.count >= count else {
            throw AgentError(
                .rerankingFailed, "\(spec.label) did not return an index and a relevance_score for \(count) passages",
                hint: "check that reranking.endpoint is a /rerank API like that of Cohere, Jina, vLLM or llama.cpp")
        }
        return Array(order.prefix(count))
    }

    /// Nil if the answer is malformed. Some servers neither sort their results nor obey `top_n`.
    private static func order(in answer: JSONValue, of count: Int) -> [Int]? {
        guard let results = answer["results"]?.array else { return nil }
        var scores: [Int: Double] = [:]
        for result in results {
            guard let index = result["index"]?.integer, (0..<count).contains(index),
                let score = result["relevance_score"]?.double, score.isFinite,
                scores.updateValue(score, forKey: index) == nil
            else { return nil }
        }
        return scores.sorted { $0.value == $1.value ? $0.key < $1.key : $0.value > $1.value }.map(\.key)
    }
}
