internal import MeshAPI
internal import MeshCore

/// Why one request to a model failed.
enum ModelFailure: Error {
    case network(NetworkFailure)
    case timeout(Duration)
    /// A status other than 2xx, with the wait that the server asks for.
    case status(UInt, ServerError, retryAfter: Duration?)
    /// An error inside a successful response.
    case reported(ServerError)
    /// The mesh found no replica for the request, or lost it.
    case mesh(MeshError)
    case interrupted
    case malformed(String)
    case tooLarge(String)
    case filtered

    /// Whether the same request may succeed later.
    var isTransient: Bool {
        switch self {
        case .network(let failure): failure.kind != .tls
        case .timeout, .interrupted, .malformed: true
        case .status(let status, let error, _): Self.isTransient(status) && !error.isContextLength && !error.isQuota
        case .reported(let error): Self.isTransient(error.status ?? 500) && !error.isContextLength && !error.isQuota
        case .mesh(let error): ![.notFound, .invalidArgument, .tooLarge].contains(error.code)
        case .tooLarge, .filtered: false
        }
    }

    private static func isTransient(_ status: UInt) -> Bool {
        [408, 409, 425, 429].contains(status) || (status >= 500 && status != 501)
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
                case .other: .modelProviderUnavailable
                }
            return AgentError(code, failure.message, hint: failure.hint)
        case .timeout(let limit):
            return AgentError(
                .modelTimeout, "it sent nothing for \(limit)",
                hint: "check the server's load, or raise the model's timeout")
        case .status(let status, let error, let retryAfter):
            let wait = retryAfter.map { " (it asks to wait for \($0))" } ?? ""
            let message = "HTTP \(status)\(wait)" + (error.message.isEmpty ? "" : ": \(error.message)")
            return Self.cause(status: status, error, message: message, candidate)
        case .reported(let error):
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
        case .interrupted:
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
        if error.isContextLength, status != 429 {
            return AgentError(
                .modelContextLength, "the conversation exceeds the model's context: \(message)",
                hint: "shorten the input, lower memory.conversational.max_turns, or give the model a larger context")
        }
        let (code, hint): (AgentError.Code, String)
        switch status {
        case 300..<400: (code, hint) = (.modelRedirected, "redirects are not followed; set endpoint to the final URL")
        case 401, 403:
            code = .modelAuthenticationFailed
            hint = candidate.keySource.map { "check the key in \($0)" } ?? "name a key with api_key_env or api_key_file"
        case 404: return candidate.provider.notFound(message, model: candidate.model)
        case 429 where error.isQuota: (code, hint) = (.modelRateLimited, "check the account's quota and billing")
        case 429:
            (code, hint) = (.modelRateLimited, "try again later, lower max_concurrency, or add a fallback model")
        case 408, 500...:
            (code, hint) = (.modelProviderUnavailable, "check the model server's log, or add a fallback model")
        default:
            (code, hint) = (
                .modelRequestRejected, "check the model's name and parameters, and that it supports tools"
            )
        }
        return AgentError(code, message, hint: hint)
    }
}

/// What a server says about an error, in any of the usual shapes.
struct ServerError {
    private static let contextPhrases = [
        "context_length", "context length", "context size", "context_size", "context window", "prompt is too long",
        "`inputs` tokens + `max_new_tokens`", "`inputs` must have less than", "maximum model length",
    ]

    /// Short, and without the key.
    let message: String
    /// The HTTP status that the body names.
    let status: UInt?
    private let body: String

    init(body: [UInt8], key: APIKey?) {
        let text = String(decoding: body, as: UTF8.self)
        let json = try? JSON.decode(JSONValue.self, from: text.utf8)
        let error = (json?.array?.first ?? json).map { $0["error"] ?? $0 }
        let message = error.map { ($0["message"] ?? $0["detail"] ?? $0).text } ?? text
        self.message = excerpt(of: message.utf8, hiding: key)
        self.status = error?["code"]?.integer.flatMap { (400..<600).contains($0) ? UInt($0) : nil }
        self.body = String(text.prefix(4096))
    }

    var isContextLength: Bool { Self.contextPhrases.contains { self.body.lowercased().contains($0) } }
    var isQuota: Bool { self.mentions("insufficient_quota") }

    func mentions(_ word: String) -> Bool { self.body.contains(word) }
}
