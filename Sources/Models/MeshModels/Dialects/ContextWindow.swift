/// What answers and refusals have taught about how much one model takes. Sizes are in `ChatRequest.weight`.
struct ContextWindow: Sendable {
    /// What matters of a request.
    struct Load: Sendable {
        var weight: Int
        /// Its `max_tokens`, or 0.
        var outputTokens = 0
        /// It has images, PDFs or recordings, whose weight is a guess.
        var hasMedia = false
    }

    /// The lowest value of the last hour. It expires because a server may be given a larger context.
    private struct Ceiling {
        private static let lifetime = Duration.seconds(3_600)

        private var lowest: (value: Int, expiry: ContinuousClock.Instant)?

        func value(at now: ContinuousClock.Instant) -> Int? { self.lowest.flatMap { now < $0.expiry ? $0.value : nil } }

        mutating func lower(to value: Int, at now: ContinuousClock.Instant) {
            if value <= self.value(at: now) ?? .max { self.lowest = (value, now + Self.lifetime) }
        }
    }

    static let plausibleTokens = 100...100_000_000
    /// A count that gives more has left something out, as Ollama does with cached tokens.
    private static let bytesPerTokenMax = 6
    /// In a smaller prompt, the tokens of the chat template distort the ratio.
    private static let sampleTokensMin = 200
    /// The estimate before the first answer.
    private static let bytesPerTokenDefault = 3.5
    /// After a refusal that names no limit, the limit is taken to be this percentage of the request.
    private static let refusedShare = 90

    private var statedTokens = Ceiling()
    private var weightMax = Ceiling()
    /// The heaviest request that was answered since the latest refusal.
    private var accepted = Load(weight: 0)
    /// Sums that halve with each answer, so that recent and large requests count most.
    private var samples = (weight: 0.0, tokens: 0.0)

    var bytesPerToken: Double {
        self.samples.tokens > 0 ? max(1, self.samples.weight / self.samples.tokens) : Self.bytesPerTokenDefault
    }

    /// The largest weight that fits. Nil if nothing is known.
    ///
    /// - Parameter configured: the definition's window in tokens, which nothing that is learned can raise.
    func room(configured: Int? = nil, outputTokens: Int = 0, at now: ContinuousClock.Instant) -> Int? {
        // Many servers let `max_tokens` exceed their context, so it never takes more than half.
        func weight(in window: Int) -> Int { Int(Double(window - min(outputTokens, window / 2)) * self.bytesPerToken) }
        let window = [configured, self.statedTokens.value(at: now)].compactMap(\.self).min()
        guard var room = [window.map(weight), self.weightMax.value(at: now)].compactMap(\.self).min() else {
            return nil
        }
        if let window { room = max(room, Int(Double(window / 2) * self.bytesPerToken)) }
        if outputTokens <= self.accepted.outputTokens { room = max(room, self.accepted.weight) }
        return min(room, configured.map(weight) ?? .max)
    }

    /// `tokens` is the input that the server has counted, or 0.
    mutating func accept(_ load: Load, tokens: Int) {
        if load.weight >= self.accepted.weight { self.accepted = load }
        guard !load.hasMedia, tokens >= max(Self.sampleTokensMin, load.weight / Self.bytesPerTokenMax) else { return }
        self.samples = (self.samples.weight / 2 + Double(load.weight), self.samples.tokens / 2 + Double(tokens))
    }

    /// `tokens` is the limit that the refusal states.
    mutating func refuse(_ load: Load, stating tokens: Int?, at now: ContinuousClock.Instant) {
        if let tokens { self.statedTokens.lower(to: tokens, at: now) }
        // A file or a large `max_tokens` may be the cause, and then the weight says nothing about other requests.
        guard !load.hasMedia, Double(load.outputTokens) * self.bytesPerToken <= Double(load.weight) else { return }
        self.weightMax.lower(to: tokens == nil ? load.weight * Self.refusedShare / 100 : load.weight - 1, at: now)
        self.accepted = Load(weight: 0)
    }
}
