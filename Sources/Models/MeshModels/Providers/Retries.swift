internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshRuns

/// A model's `max_retries`, `wait` and `limits`.
struct RetryPolicy: Sendable {
    /// For the estimate that `limits` count.
    static let bytesPerToken = 4
    /// The longest pause that a successful answer can ask for.
    static let limitResetMax = Duration.seconds(60)
    private static let retriesDefault = 3
    private static let waitDefault = Duration.seconds(3_600)

    var retriesMax: Int
    private let wait: Duration?
    private let limits: ProviderRequest.Limits?
    /// The definition says in another way what a failure leads to, so there is no wait unless it names one.
    var handlesFailures: Bool
    var hasFallback = false

    init(_ fields: FieldReader) throws {
        let retries = try fields.integer("max_retries", in: 0...20)
        self.retriesMax = retries ?? Self.retriesDefault
        self.handlesFailures = retries != nil
        self.wait = try fields.newer("wait") { try fields.duration("wait", in: .zero ... .seconds(30 * 86_400)) }
        self.limits = try fields.newer("limits", isLimit: true) {
            guard let section = try fields.section("limits") else { return nil }
            var limits = ProviderRequest.Limits(namespace: fields.namespaceOfDocument ?? "")
            limits.requests = try section.integer("requests_per_minute", in: 1...10_000_000)
            limits.tokens = try section.integer("tokens_per_minute", in: 1...100_000_000_000)
            limits.concurrency = try section.integer("concurrency", in: 1...4_096)
            return limits
        }
    }

    /// The largest weight that `limits` ever admit.
    var weightMax: Int? { self.limits?.tokens.map { $0 * Self.bytesPerToken } }

    func request(for model: String, at endpoint: Endpoint?, _ access: ModelAccess, label: String) -> ProviderRequest {
        var request = ProviderRequest(
            label: label, address: endpoint?.location ?? model, identity: [model] + access.identity)
        request.wait = self.wait ?? (self.handlesFailures ? .zero : Self.waitDefault)
        request.limits = self.limits
        request.hasFallback = self.hasFallback
        return request
    }
}

/// Decides whether and when the request of a chat or an embedding is sent again.
struct Retries {
    /// A call that does not wait for its provider fails if that asks for a longer pause.
    private static let retryAfterMax = Duration.seconds(60)
    /// Also for a call that waits: the answer may only be slow, and each request may be billed.
    private static let timeoutsMax = 5
    /// The same for an answer that has begun, and then ends in an internal error.
    private static let brokenAnswersMax = 10
    /// The pause doubles with each failure, at most so often, and is multiplied by a random factor.
    private static let doublingsMax = 5
    private static let jitter = 0.75...1.25

    /// How far a request has got.
    enum Progress { case nothing, response, output }

    private let retriesMax: Int
    private let first: Duration
    private let longest: Duration
    var call: (any ProviderCall)?
    private(set) var pause = Duration.zero
    private(set) var failures = 0
    private var retries = 0
    private var timeouts = 0
    private var brokenAnswers = 0

    init(_ policy: RetryPolicy, _ request: ProviderRequest, of capacity: (any ProviderCapacity)?, first: Duration) {
        self.retriesMax = policy.retriesMax
        self.first = first
        self.longest = max(first, request.wait / 4)
        self.call = capacity?.call(request)
    }

    mutating func admit() async throws {
        let pause = exchange(&self.pause, with: .zero)
        self.call?.end()
        if self.call == nil, pause > .zero { try await Task.sleep(for: pause) }
        try await self.call?.admit(after: pause)
    }

    /// Whether to try again. `isRetried` applies unless the call waits for its provider.
    mutating func failed(_ failure: ModelFailure?, as error: AgentError, after progress: Progress, isRetried: Bool)
        async throws -> Bool
    {
        let factor = Double(1 << min(self.failures, Self.doublingsMax))
        let backoff = self.first * factor * Double.random(in: Self.jitter)
        let asked = failure?.retryAfter ?? .zero
        self.failures += 1
        if case .timeout? = failure { self.timeouts += 1 }
        let trouble = failure?.trouble(code: error.code, after: progress)
        if progress == .output, trouble?.kind == .error { self.brokenAnswers += 1 }
        if self.timeouts < Self.timeoutsMax, self.brokenAnswers < Self.brokenAnswersMax, let trouble,
            try await self.call?.failed(trouble, with: error) == true
        {
            // After a rate limit the mesh's pace sets the pause.
            self.pause = max(min(backoff, trouble.kind == .limited ? self.first : self.longest), asked)
            return true
        }
        self.pause = max(backoff, asked)
        self.retries += 1
        // Each timeout has already cost a long wait, so only the first is retried.
        return isRetried && self.timeouts < 2 && self.retries <= self.retriesMax && self.pause <= Self.retryAfterMax
    }
}

extension ModelFailure {
    /// Nil if waiting would not help. A response that breaks off without a cause may have been billed, so its tries stay few.
    fileprivate func trouble(code: String, after progress: Retries.Progress) -> ProviderTrouble? {
        func trouble(_ kind: ProviderTrouble.Kind, _ cause: String) -> ProviderTrouble? {
            self.isTransient ? ProviderTrouble(kind, code: code, cause: cause, pause: self.retryAfter) : nil
        }
        func refusal(_ status: UInt, _ error: ServerError) -> ProviderTrouble? {
            guard case .passes(let kind)? = self.verdict else { return nil }
            var refusal = trouble(kind, "HTTP \(status)")
            refusal?.words = error.message.isEmpty ? nil : error.message
            return refusal
        }
        switch self {
        case .status(let status, let error, _): return refusal(status, error)
        case .reported(let error) where error.status != nil || self.retryAfter != nil || progress != .output:
            return refusal(error.status ?? 500, error)
        case .mesh(let error) where progress == .nothing:
            var busy = trouble(error.code == .overloaded ? .limited : .unreachable, "no free replica")
            busy?.words = error.message
            return busy
        case .network(let failure) where progress == .nothing:
            var lost = trouble(.unreachable, "no connection")
            lost?.words = failure.message
            return lost
        case .timeout where progress == .nothing: return trouble(.unreachable, "no response")
        default: return nil
        }
    }
}
