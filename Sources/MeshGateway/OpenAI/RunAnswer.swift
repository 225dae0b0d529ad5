internal import HTTPTypes
internal import MeshAPI
internal import MeshAgents

/// Turns the events of a run into one text that only grows, as OpenAI's clients expect it.
struct RunAnswer {
    struct End {
        /// What the reader still lacks.
        var text: String
        var finishReason: String
        var usage: JSONValue
    }

    private let run: String
    private let streams: Bool
    /// The step whose chunks are being forwarded. Those of concurrent steps would interleave, and are skipped.
    private var current: String?
    private var forwarded: Set<String> = []
    private var skipped: Set<String> = []
    /// The text of the last step that was forwarded.
    private var lastText = ""
    private(set) var end: End?
    /// False once the run has ended or waits for a person.
    private(set) var needsCancel = true

    init(run: String, streams: Bool) {
        self.run = run
        self.streams = streams
    }

    /// Returns the text to send now. Throws if the request cannot get an answer.
    mutating func add(_ event: RunEvent) throws(HTTPFailure) -> String? {
        let (step, data) = (event.body.step ?? "", event.body.data)
        if event.kind == .inputRequired {
            self.needsCancel = false
            let prompt = (data["question"] ?? data)["prompt"]?.string
            throw Self.failure(
                .conflict, "input_required", "run \(event.body.run) needs input" + (prompt.map { ": \($0)" } ?? ""),
                hint: "answer with POST /v1/runs/\(event.body.run)/resume, or cancel it")
        }
        guard event.body.run == self.run else { return nil }
        switch event.kind {
        case .chunk where self.streams: return self.forward(data.text, of: step)
        case .reset where self.forwarded.contains(step):
            throw Self.failure(
                .badGateway, "stream_reset", "run \(self.run) was interrupted, and has withdrawn text of this stream",
                hint: "discard the text and send the request again")
        case .reset: self.skipped.remove(step)
        case .step where step == self.current && data["ended"]?.string != nil: self.current = nil
        case .completed:
            self.needsCancel = false
            self.end = self.end(of: data)
        case .failed, .canceled:
            self.needsCancel = false
            throw self.failure(of: data)
        default: break
        }
        return nil
    }

    private mutating func forward(_ text: String, of step: String) -> String? {
        var separator = ""
        if step != self.current {
            guard self.current == nil, !self.skipped.contains(step) else {
                self.skipped.insert(step)
                return nil
            }
            if !self.forwarded.isEmpty { separator = "\n\n" }
            (self.current, self.lastText) = (step, "")
            self.forwarded.insert(step)
        }
        self.lastText += text
        return separator + text
    }

    private func end(of run: JSONValue) -> End {
        let output = run["output"].flatMap { $0 == .null ? nil : $0.text } ?? ""
        let isSent = output.isEmpty || output == self.lastText
        let (tokensIn, tokensOut) = (
            run["usage"]?["tokens_in"]?.integer ?? 0, run["usage"]?["tokens_out"]?.integer ?? 0
        )
        return End(
            text: isSent ? "" : (self.forwarded.isEmpty ? "" : "\n\n") + output,
            finishReason: run["truncated"] == true ? "length" : "stop",
            usage: [
                "prompt_tokens": .integer(tokensIn), "completion_tokens": .integer(tokensOut),
                "total_tokens": .integer(tokensIn &+ tokensOut), "cost": run["usage"]?["cost"] ?? .null,
            ])
    }

    private func failure(of run: JSONValue) -> HTTPFailure {
        guard let error = run["error"], let code = error["code"]?.string, run["status"]?.string != "canceled" else {
            return Self.failure(.conflict, "canceled", "run \(self.run) was canceled", hint: "")
        }
        let message = "run \(self.run) failed: \(error["message"]?.string ?? code)"
        var failure = Self.failure(.badGateway, code, message, hint: error["hint"]?.string ?? "")
        switch code {
        case "model_context_length": (failure.status, failure.code) = (.badRequest, "context_length_exceeded")
        case "budget_exceeded": failure.status = .tooManyRequests
        case "model_provider_override_failed": failure.status = .badRequest
        case "model_rate_limited", "overloaded":
            failure.status = .tooManyRequests
            failure.headers[.retryAfter] = "1"
        default: break
        }
        return failure
    }

    /// OpenAI's clients repeat most failed requests unless told otherwise, and another run would call its tools again.
    private static func failure(_ status: HTTPResponse.Status, _ code: String, _ message: String, hint: String)
        -> HTTPFailure
    {
        HTTPFailure(status, code, message, hint: hint, headers: [.shouldRetry: "false"])
    }
}

extension HTTPField.Name {
    fileprivate static let shouldRetry = Self("X-Should-Retry") ?? .eTag
}
