internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshCore
internal import MeshRuns
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

/// What tells the requests of embedding models and rerankers apart.
struct RetrievalTask: Sendable {
    static let embedding = RetrievalTask(
        field: "embeddings", path: "/v1/embeddings", ability: "makes embeddings", failure: .embeddingFailed)
    static let reranking = RetrievalTask(
        field: "reranking", path: "/v1/rerank", ability: "reranks", failure: .rerankingFailed)

    /// The field of a definition that names the model.
    let field: String
    /// The route of a model that the mesh serves.
    let path: String
    let ability: String
    let failure: AgentError.Code
}

/// An embedding model or a reranker: it answers a request with one JSON value.
protocol RetrievalModel: Sendable {
    var task: RetrievalTask { get }
    var model: String { get }
    /// Nil for a model that the mesh serves.
    var endpoint: Endpoint? { get }
    var access: ModelAccess { get }
    var timeout: Duration { get }
    var policy: RetryPolicy { get }
    /// How messages name this model.
    var label: String { get }
}

extension ModelClient {
    private static let responseBytesMax = 16 << 20

    /// With `mayShrink`, it throws a `BatchRefusal` if fewer texts may be served.
    func postWithRetries(_ body: JSONValue, _ spec: any RetrievalModel, _ demand: ProviderRequest, mayShrink: Bool)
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
                hint = "raise \(spec.task.field).timeout"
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
            let error = AgentError(spec.task.failure, "\(spec.label): \(cause)", hint: hint)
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

    private static func hint(forStatus status: UInt, _ error: ServerError, _ spec: any RetrievalModel) -> String {
        if status == 404 || status == 400 && error.isUnknownModel, let endpoint = spec.endpoint {
            return "check that the server has this model; " + ModelListing(endpoint: endpoint, access: spec.access).hint
        }
        let field = spec.task.field
        return switch status {
        case 300..<400: "redirects are not followed; set \(field).endpoint to the final URL"
        case 401, 403:
            spec.access.hint ?? "name a key with \(field).api_key_env or \(field).api_key_file"
        case 429: "check the account's quota, try again later, or raise \(field).max_retries"
        default: "check that the server has this model, that it \(spec.task.ability), and that the text fits it"
        }
    }

    private func post(_ body: JSONValue, _ spec: any RetrievalModel, as request: HTTPClientRequest?) async throws -> (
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
        try await served.post(spec.task.path, body: JSON.encode(body), to: spec.model) { response in
            status = response.status
            bytes = []
            while bytes.count < Self.responseBytesMax, let next = try await response.next() { bytes += next }
        }
        return (UInt(clamping: status), bytes, nil)
    }
}
