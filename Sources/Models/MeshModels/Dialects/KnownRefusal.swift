internal import MeshRuns

/// A refusal whose meaning is known, or differs from what its status usually means.
struct KnownRefusal {
    enum Verdict: Equatable {
        case passes(ProviderTrouble.Kind)
        /// No wait ends it.
        case lasts
    }

    let verdict: Verdict
    /// It has one of each list that is not empty. Codes and words are in lower case.
    var statuses: [UInt] = []
    var codes: [String] = []
    var words: [String] = []
    let source: String

    /// The first that fits applies, so the more specific ones come first.
    static let all = [
        Self(
            verdict: .passes(.limited), words: ["#token-limit"],
            source: "Alibaba Model Studio's limit of tokens per minute; its list of error codes"),
        Self(
            verdict: .lasts, codes: ["insufficient_quota"],
            source: "OpenAI's empty account; developers.openai.com/api/docs/guides/error-codes"),
        Self(
            verdict: .passes(.unavailable), codes: ["server_is_overloaded"],
            source: "OpenAI's overload, also inside a stream; anomalyco/opencode#26129"),
        Self(
            verdict: .passes(.limited), codes: ["rate_limit_exceeded"],
            source: "The limits of OpenAI and Groq, whose daily ones refill too; console.groq.com/docs/rate-limits"),
        Self(
            verdict: .passes(.limited), statuses: [498],
            source: "Groq's flex tier is full; console.groq.com/docs/flex-processing"),
        Self(
            verdict: .lasts, statuses: [429], words: ["credits are depleted"],
            source: "Gemini's empty prepaid account; discuss.ai.google.dev, topic 170539"),
        Self(
            verdict: .lasts, statuses: [429], words: ["insufficient_quota", "insufficient balance", "credit balance"],
            source: "Empty accounts, as the error messages of several providers word them"),
        Self(
            verdict: .lasts, statuses: [429], words: ["per day", "perday", "per-day"],
            source: "Daily quotas that name no wait, as the error messages of Gemini and OpenRouter word them"),
        Self(
            verdict: .lasts, statuses: [429],
            words: ["daily token budget", "monthly token", "monthly quota", "monthly limit", "daily free allocation"],
            source: "Gateways' allowances of tokens or requests that name no wait; diegosouzapw/OmniRoute#6980"),
        Self(
            verdict: .lasts, statuses: [500], words: ["more system memory"],
            source: "A model that does not fit Ollama's machine; continuedev/continue#12795"),
        Self(
            verdict: .lasts, statuses: [500], words: ["unable to load model", "unknown model architecture"],
            source: "A model that Ollama cannot read; ollama/ollama#13194 and #3638"),
    ]

    /// A named wait outranks a known refusal, which outranks what the status usually means.
    ///
    /// A request that can never be served lasts in any case. A limit of tokens per minute may be worded like one.
    /// A spent budget lasts too: the wait that it names is the rest of its period, or only the gateway's default.
    static func verdict(status: UInt, _ error: ServerError, wait: Duration?) -> Verdict {
        if error.exceedsRate || status != 429 && error.isAboutRequest { return .lasts }
        if SpentBudget.isReported(by: error, status: status) { return .lasts }
        let usual: Verdict =
            switch status {
            case 429: .passes(.limited)
            case 500: .passes(.error)
            case 408, 409, 425, 502...: .passes(.unavailable)
            default: .lasts
            }
        let verdict = self.all.first { $0.fits(status, error) }?.verdict ?? usual
        // A redirect may name a wait too.
        return verdict == .lasts && wait != nil && status >= 400 ? .passes(.limited) : verdict
    }

    private func fits(_ status: UInt, _ error: ServerError) -> Bool {
        (self.statuses.isEmpty || self.statuses.contains(status))
            && (self.codes.isEmpty || self.codes.contains(where: error.codes.contains))
            && (self.words.isEmpty || error.mentions(anyOf: self.words))
    }
}
