internal import MeshAPI
internal import MeshCore
internal import MeshRuns
internal import MeshSupport

extension ModelClient {
    /// So many batches fit into the configured tokens per minute.
    private static let batchesPerMinuteMin = 4

    /// One vector of length 1 for each text. Throws `AgentError` or `CancellationError`.
    public func embed(_ texts: [String], with spec: EmbeddingSpec) async throws -> [[Float]] {
        try await self.embed(texts, as: spec.document, with: spec)
    }

    package func embed(_ texts: [String], as input: EmbeddingInput, with spec: EmbeddingSpec) async throws -> [[Float]]
    {
        var vectors: [[Float]] = []
        var demand = spec.policy.request(for: spec.model, at: spec.endpoint, spec.access, label: spec.label)
        demand.code = .embeddingFailed
        demand.outputTokens = 0
        let longest = texts.map { ($0.utf8.count + input.prefix.utf8.count) / RetryPolicy.bytesPerToken + 1 }.max() ?? 1
        let fitting = (demand.limits?.tokens ?? .max) / longest / Self.batchesPerMinuteMin
        var count = min(self.batchSizes[demand.budget], max(1, fitting))
        var hasShrunk = false
        while vectors.count < texts.count {
            let batch = texts[vectors.count...].prefix(count).map {
                JSONValue.string(input.prefix + Secrets.redactor.redact($0))
            }
            var body: JSONObject =
                spec.format == .textEmbeddingsInference
                ? ["inputs": .array(batch), "truncate": true] : ["model": .string(spec.model), "input": .array(batch)]
            body["input_type"] = input.type.map(JSONValue.string)
            demand.tokens = batch.reduce(0) { $0 + $1.text.utf8.count / RetryPolicy.bytesPerToken }
            do {
                let bytes = try await self.postWithRetries(.object(body), spec, demand, mayShrink: batch.count > 1)
                vectors += try self.vectors(in: bytes, count: batch.count, spec, estimate: demand.tokens)
            } catch let refusal as BatchRefusal {
                count = refusal.size(below: batch.count)
                hasShrunk = true
            }
        }
        // Only now, since one text that is too long also makes the batches shrink.
        if hasShrunk { self.batchSizes[demand.budget] = count }
        guard vectors.allSatisfy({ $0.count == spec.dimension ?? vectors[0].count }) else {
            throw AgentError(
                .embeddingFailed, "\(spec.label) returned vectors of an unexpected length, \(vectors[0].count)",
                hint: "correct embeddings.dimension, or remove it")
        }
        return vectors
    }

    /// Also counts the usage, which is `estimate` if the server reports none.
    private func vectors(in bytes: [UInt8], count: Int, _ spec: EmbeddingSpec, estimate: Int) throws -> [[Float]] {
        struct Item: Decodable {
            var index: Int?
            var embedding: [Double]
        }
        struct Answer: Decodable {
            var data: [Item]?
            var embeddings: [[Double]]?
            var usage: JSONValue?
            var ollamasCount: JSONValue?

            enum CodingKeys: String, CodingKey {
                case data, embeddings, usage
                case ollamasCount = "prompt_eval_count"
            }
        }
        let answer = try? JSON.decode(Answer.self, from: bytes)
        let reported = answer?.usage?["prompt_tokens"] ?? answer?.usage?["total_tokens"] ?? answer?.ollamasCount
        let tokens = reported?.integer ?? estimate
        self.capacity?.count(
            Usage(tokensIn: tokens, cost: Double(tokens) * (spec.price ?? 0) / 1_000_000), of: spec.model,
            isPriced: spec.price != nil)
        let items = answer?.data?.sorted { $0.index ?? 0 < $1.index ?? 0 }.map(\.embedding)
        let vectors = items ?? answer?.embeddings ?? (try? JSON.decode([[Double]].self, from: bytes)) ?? []
        let lengths = vectors.map { $0.reduce(0) { $0 + $1 * $1 }.squareRoot() }
        guard vectors.count == count, lengths.allSatisfy(\.isNormal),
            vectors.allSatisfy({ $0.count <= EmbeddingSpec.dimensionMax })
        else {
            throw AgentError(
                .embeddingFailed, "\(spec.label) did not return one usable vector for each of \(count) texts",
                hint: "check that provider and endpoint match the server")
        }
        return zip(vectors, lengths).map { vector, length in vector.map { Float($0 / length) } }
    }
}
