internal import MeshAPI
internal import MeshCore

/// Why one request to a model failed.
enum ModelFailure: Error {
    case network(NetworkFailure)
    /// `wasAlive`: the server kept sending comments, but nothing of the answer.
    case timeout(Duration, wasAlive: Bool = false)
    /// A status other than 2xx, with the wait that the server asks for.
    case status(UInt, ServerError, retryAfter: Duration?)
    /// An error inside a successful response.
    case reported(ServerError)
    /// The answer has ended for a reason that is not known. Waiting would not help, but another try may.
    case brokeOff(ServerError)
    /// The mesh found no replica for the request, or lost it.
    case mesh(MeshError)
    case interrupted
    case malformed(String)
    case tooLarge(String)
    case filtered
    /// The chat completion comes from Ollama, and was abandoned for Ollama's own API.
    case ollama

    static let rateHint = "shorten the input, lower max_tokens, or ask the provider for a higher limit"

    var serverError: ServerError? {
        switch self {
        case .status(_, let error, _), .reported(let error), .brokeOff(let error): error
        default: nil
        }
    }

    /// Whether the same request may succeed later.
    var isTransient: Bool {
        switch self {
        case .network(let failure): failure.kind != .tls && failure.kind != .forbidden
        case .timeout, .interrupted, .malformed: true
        case .status, .reported: self.verdict != .lasts
        case .brokeOff(let error): !error.isAboutRequest
        case .mesh(let error): ![.notFound, .invalidArgument, .tooLarge].contains(error.code)
        case .tooLarge, .filtered, .ollama: false
        }
    }

    /// The error, if it may be about something that the request can change. Local servers use 500 for that too.
    var refusal: ServerError? {
        switch self {
        case _ where self.isOverBudget: nil
        case .status(let status, let error, _) where [400, 404, 415, 422, 500].contains(status): error
        case .reported(let error) where [400, 404, 415, 422, 500].contains(error.status ?? 0) || error.isInvalidCall:
            error
        case .brokeOff(let error) where error.isInvalidCall: error
        default: nil
        }
    }

    var isOverBudget: Bool { self.serverError.map { SpentBudget.isReported(by: $0, status: self.status) } ?? false }

    /// That of the response, or the one that an error inside it implies.
    var status: UInt? {
        if case .status(let status, _, _) = self { status } else { self.serverError?.status }
    }

    var refusesFiles: Bool {
        guard let error = self.refusal, !error.isContextLength, !error.isFiltered else { return false }
        return error.refusesFiles(status: self.status ?? 400)
    }

    /// The server does not offer the API that the request was written for.
    var lacksAPI: Bool {
        switch self {
        // These come from a proxy, never from the model's server.
        case .status(501...502, _, _): true
        case .status(let status, let error, _):
            (300..<500).contains(status) && ![413, 429].contains(status) && !error.isAboutRequest
        case .malformed: true
        default: false
        }
    }

    /// The wait that the server asks for.
    var retryAfter: Duration? {
        switch self {
        case .status(_, _, let wait): wait
        case .reported(let error): error.retryAfter(at: error.status ?? 500)
        case .mesh(let error): error.retryAfter
        default: nil
        }
    }

    /// Nil unless the server has refused. An error inside a stream counts like the same error before it.
    var verdict: KnownRefusal.Verdict? {
        switch self {
        case .status(let status, let error, let wait): KnownRefusal.verdict(status: status, error, wait: wait)
        case .reported(let error): KnownRefusal.verdict(status: error.status ?? 500, error, wait: self.retryAfter)
        default: nil
        }
    }

    /// The message names the provider, the endpoint and the cause.
    func error(of candidate: ModelCandidate) -> AgentError {
        var error = self.cause(candidate)
        error.message = "\(candidate.label): \(error.message)"
        return error
    }

    private func cause(_ candidate: ModelCandidate) -> AgentError {
        let checkLog = "check the model server's log"
        switch self {
        case .network(let failure):
            let code: AgentError.Code =
                switch failure.kind {
                case .refused: .modelConnectionRefused
                case .unknownHost: .modelDNSResolutionFailed
                case .timeout: .modelTimeout
                case .tls: .modelTLSFailed
                case .closed: .modelStreamInterrupted
                case .forbidden: .addressRefused
                case .droppedHandshake, .other: .modelProviderUnavailable
                }
            return AgentError(code, failure.message, hint: failure.hint)
        case .timeout(let limit, let wasAlive):
            return AgentError(
                .modelTimeout, "it sent \(wasAlive ? "only keep-alives" : "nothing") for \(limit)",
                hint: "check the server's load, or raise the model's timeout")
        case .status(let status, let error, let retryAfter):
            let wait = retryAfter.map { " (it asks to wait for \($0))" } ?? ""
            let message = "HTTP \(status)\(wait)" + (error.message.isEmpty ? "" : ": \(error.message)")
            return Self.cause(status: status, error, message: message, candidate)
        case .reported(let error), .brokeOff(let error):
            return Self.cause(status: error.status ?? 500, error, message: "it reported: \(error.message)", candidate)
        case .mesh(let error):
            let code: AgentError.Code =
                switch error.code {
                case .notFound: .modelNotFound
                case .overloaded: .modelRateLimited
                case .invalidArgument, .tooLarge: .modelRequestRejected
                default: .modelProviderUnavailable
                }
            return AgentError(code, error.message, hint: error.hint)
        case .interrupted, .ollama:
            return AgentError(.modelStreamInterrupted, "the response ended before the answer did", hint: checkLog)
        case .malformed(let text):
            return AgentError(
                .modelInvalidResponse, "the response is not the expected JSON: \(text)",
                hint: "check that provider and endpoint match the server, and \(checkLog)")
        case .tooLarge(let limit):
            return AgentError(
                .modelResponseTooLarge, "the answer exceeds \(limit)",
                hint: "set parameters.max_tokens, or ask for a shorter answer")
        case .filtered:
            return AgentError(
                .modelContentFiltered, "its content filter stopped the answer", hint: "rephrase the input")
        }
    }

    private static func cause(status: UInt, _ error: ServerError, message: String, _ candidate: ModelCandidate)
        -> AgentError
    {
        if error.isInvalidCall {
            return AgentError(
                .modelInvalidToolCall, "the server refused the model's tool calls: \(message)",
                hint: "simplify the tool's parameters, or use a stronger model")
        }
        if error.isFiltered {
            return AgentError(
                .modelContentFiltered, "its content filter refused the request: \(message)", hint: "rephrase the input")
        }
        if error.exceedsRate {
            return AgentError(
                .modelContextLength, "the request alone exceeds a rate limit: \(message)", hint: Self.rateHint)
        }
        if status == 413, !error.isContextLength {
            return AgentError(
                .modelContextLength, "the request is too large for the server: \(message)",
                hint: "shorten the input, send smaller files, or raise the limit of the server or its proxy")
        }
        if error.isContextLength, status != 429 {
            return AgentError(
                .modelContextLength, "the conversation exceeds the model's context: \(message)",
                hint: "shorten the input, lower memory.conversational.max_turns, or give the model a larger context"
                    + (candidate.provider.api == .ollama ? " with context_tokens" : ""))
        }
        if SpentBudget.isReported(by: error, status: status) {
            return AgentError(.modelRateLimited, "the budget is spent: \(message)", hint: SpentBudget.hint)
        }
        let lasts = KnownRefusal.verdict(status: status, error, wait: nil) == .lasts
        let (code, hint): (AgentError.Code, String)
        switch status {
        case 300..<400:
            code = .modelRedirected
            hint = "redirects are not followed; set endpoint to the final URL"
        case 401, 403:
            code = .modelAuthenticationFailed
            hint = candidate.access.hint ?? "name a key with api_key_env or api_key_file"
        // Portkey answers 412 for a spent budget.
        case 402, 412:
            code = .modelRequestRejected
            hint = "check the account's credit and the key's budget"
        case 404:
            var unknown = candidate.provider.notFound(message, model: candidate.model)
            unknown.hint = candidate.addingListing(to: unknown.hint)
            return unknown
        case 400..<429 where error.isUnknownModel:
            (code, hint) = (.modelRequestRejected, candidate.addingListing(to: "check the model's name"))
        case 429 where lasts:
            code = .modelRateLimited
            hint = "check the account's quota and billing"
        case 500 where lasts:
            code = .modelProviderUnavailable
            hint = "use a model that the server can load, or free its memory"
        case 429, 498:
            (code, hint) = (.modelRateLimited, "try again later, lower max_concurrency, or add a fallback model")
        case 408, 500...:
            code = .modelProviderUnavailable
            hint = "check the model server's log, or add a fallback model"
        default:
            code = .modelRequestRejected
            hint = "check the model's name and parameters, and that it supports tools"
        }
        return AgentError(code, message, hint: hint)
    }
}
