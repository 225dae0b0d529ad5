internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshCore
internal import MeshRuns
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

extension ModelClient {
    private static let responseBytesMax = 16 << 20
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

    /// With `mayShrink`, it throws a `BatchRefusal` if fewer texts may be served.
    private func postWithRetries(_ body: JSONValue, _ spec: EmbeddingSpec, _ demand: ProviderRequest, mayShrink: Bool)
        async throws
        -> [UInt8]
    {
        var retries = Retries(spec.policy, demand, of: self.capacity, first: .milliseconds(500))
        var mayRenew = true
        defer { retries.call?.end() }
        while true {
            try await retries.admit()
            let (cause, hint, isTransient): (String, String, Bool)
            var failure: ModelFailure?
            var (request, key): (HTTPClientRequest?, APIKey?)
            do {
                if let endpoint = spec.endpoint {
                    (request, key) = try await self.credentials.request(posting: body, to: endpoint, spec.access)
                }
                var answer = try await withTimeout(spec.timeout) { [request] in
                    try await self.post(body, spec, as: request)
                }
                answer.status = Self.status(ofErrorIn: answer.body, sentAs: answer.status)
                if (200..<300).contains(answer.status) {
                    retries.call?.served(
                        tokens: nil, pause: answer.retryAfter.map { min($0, RetryPolicy.limitResetMax) })
                    return answer.body
                }
                if mayRenew, await self.credentials.discard(key, of: spec.access, after: answer.status) {
                    mayRenew = false
                    continue
                }
                let error = ServerError(body: answer.body, key: key)
                let asked = answer.retryAfter ?? error.retryAfter(at: answer.status)
                cause = "HTTP \(answer.status)\(asked.map { " (it asks to wait for \($0))" } ?? ""): \(error.message)"
                let isSpent = SpentBudget.isReported(by: error, status: answer.status)
                hint = isSpent ? SpentBudget.hint : Self.hint(forStatus: answer.status, error, spec)
                failure = .status(answer.status, error, retryAfter: asked)
                isTransient = failure?.isTransient == true
            } catch is TimedOut {
                failure = .timeout(spec.timeout)
                cause = "no answer within \(spec.timeout)"
                hint = "raise embeddings.timeout"
                isTransient = false
            } catch let error as AgentError {
                if error.has(.apiKeyMissing) || error.has(.secretUnavailable) { throw error }
                cause = error.message
                hint = error.hint
                isTransient = false
            } catch let error as MeshError {
                cause = error.message
                hint = error.hint
                isTransient = error.code == .overloaded
                failure = .mesh(error)
            } catch {
                try Task.checkCancellation()
                let network = NetworkFailure(error, hiding: key)
                failure = .network(network)
                let lacksToken = spec.endpoint != nil && request == nil
                cause = network.message
                hint = network.hint
                isTransient = network.kind == .closed || network.kind == .droppedHandshake || lacksToken
            }
            if mayShrink, let refusal = failure.flatMap(BatchRefusal.init) { throw refusal }
            let error = AgentError(.embeddingFailed, "\(spec.label): \(cause)", hint: hint)
            guard try await retries.failed(failure, as: error, after: .nothing, isRetried: isTransient) else {
                throw error
            }
        }
    }

    /// Gateways also report an error in a response with the status 200.
    private static func status(ofErrorIn body: [UInt8], sentAs status: UInt) -> UInt {
        guard status == 200, body.count <= 16 << 10,
            (try? JSON.decode(JSONValue.self, from: body))?["error"] ?? .null != .null
        else { return status }
        return ServerError(body: body, key: nil).status ?? 500
    }

    private static func hint(forStatus status: UInt, _ error: ServerError, _ spec: EmbeddingSpec) -> String {
        if status == 404 || status == 400 && error.isUnknownModel, let endpoint = spec.endpoint {
            return "check that the server has this model; " + ModelListing(endpoint: endpoint, access: spec.access).hint
        }
        return switch status {
        case 300..<400: "redirects are not followed; set embeddings.endpoint to the final URL"
        case 401, 403:
            spec.access.hint ?? "name a key with embeddings.api_key_env or embeddings.api_key_file"
        case 429: "check the account's quota, try again later, or raise embeddings.max_retries"
        default: "check that the server has this model, that it makes embeddings, and that the text fits it"
        }
    }

    private func post(_ body: JSONValue, _ spec: EmbeddingSpec, as request: HTTPClientRequest?) async throws -> (
        status: UInt, body: [UInt8], retryAfter: Duration?
    ) {
        if let request {
            let response = try await self.http.execute(request, deadline: .distantFuture)
            let bytes = try await response.body.first(bytes: Self.responseBytesMax)
            return (
                response.status.code, bytes,
                response.headers.retryAfter(isLimited: [200, 429].contains(response.status.code))
            )
        }
        guard let served = self.served else { throw MeshError(.notFound, "this node serves no models") }
        var status = 0
        var bytes = [UInt8]()
        try await served.post("/v1/embeddings", body: JSON.encode(body), to: spec.model) { response in
            status = response.status
            bytes = []
            while bytes.count < Self.responseBytesMax, let next = try await response.next() { bytes += next }
        }
        return (UInt(clamping: status), bytes, nil)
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
