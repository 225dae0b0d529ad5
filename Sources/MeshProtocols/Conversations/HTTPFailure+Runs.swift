internal import HTTPTypes
internal import MeshAPI
internal import MeshGateway

// Why a conversation gets no answer from its run.
extension HTTPFailure {
    /// For the JSON of a run that has failed or was canceled. What the caller has caused is no error of the server.
    ///
    /// - Parameter isShaped: the caller has supplied tools, a format, files or parameters for the model.
    init(ended run: JSONValue, isShaped: Bool) {
        let id = run["id"]?.text ?? ""
        guard let error = run["error"], let code = error["code"]?.string, run["status"]?.string != "canceled" else {
            self = .final(.conflict, "canceled", "run \(id) was canceled", hint: "")
            return
        }
        let message = "run \(id) failed: \(error["message"]?.string ?? code)"
        self = .final(.badGateway, code, message, hint: error["hint"]?.string ?? "")
        switch AgentError.Code(rawValue: code) {
        case .modelContextLength?:
            self.status = .badRequest
            self.code = "context_length_exceeded"
        case .modelProviderOverrideFailed?, .modelUnsupportedInput?, .modelContentFiltered?, .guardrailBlocked?,
            .invalidInput?:
            self.status = .badRequest
        case .modelRequestRejected? where isShaped, .modelNoEligibleProvider? where isShaped,
            .modelTruncated? where isShaped:
            self.status = .badRequest
        case .invalidOutput? where isShaped: self.status = .unprocessableContent
        case .tooLarge?: self.status = .contentTooLarge
        case .rejected?, .questionExpired?, .conflict?: self.status = .conflict
        case .budgetExceeded?: self.status = .tooManyRequests
        case .modelRateLimited?, .overloaded?:
            self.status = .tooManyRequests
            self.headers[.retryAfter] = "1"
        default: break
        }
    }

    static func inputRequired(run: String, prompt: String?) -> HTTPFailure {
        .final(
            .conflict, "input_required", "run \(run) needs input" + (prompt.map { ": \($0)" } ?? ""),
            hint: "answer with POST /v1/runs/\(run)/resume, or cancel it")
    }

    static func streamReset(run: String) -> HTTPFailure {
        .final(
            .badGateway, "stream_reset", "run \(run) was interrupted, and has withdrawn text of this stream",
            hint: "discard the text, and send the request again or read a background response from its start")
    }

    /// OpenAI's clients repeat most failed requests unless told otherwise, and another run would call its tools again.
    private static func final(_ status: HTTPResponse.Status, _ code: String, _ message: String, hint: String)
        -> HTTPFailure
    {
        HTTPFailure(status, code, message, hint: hint, headers: [.shouldRetry: "false"])
    }
}

extension HTTPField.Name {
    fileprivate static let shouldRetry = Self("X-Should-Retry") ?? .eTag
}
