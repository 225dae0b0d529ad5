package import MeshAPI
package import MeshCore
internal import MeshRuns

/// What a run actor sends for a step of the kind `actor`.
package struct ActorMessage: Codable, Sendable {
    /// The callback with which the outcome returns. It waits in mailboxes, so it is a stored format.
    package struct Ticket: Codable, Sendable {
        package var step: String
        /// An idempotency key may have created another run with the same id.
        package var created: UInt64

        package init(step: String, created: UInt64) {
            self.step = step
            self.created = created
        }

        private enum CodingKeys: String, CodingKey { case step, created }
    }

    /// For the arguments. They share a turn with the run's record and the step's entry.
    package static let bytesMax = 256 << 10

    package var path: String
    package var body: RawJSON
    /// See `ActorCall`.
    package var waits: Bool
    package var timeout: UInt64?
    package var delay: UInt64?

    package init(path: String, body: RawJSON, waits: Bool, timeout: UInt64? = nil, delay: UInt64? = nil) {
        self.path = path
        self.body = body
        self.waits = waits
        self.timeout = timeout
        self.delay = delay
    }

    private enum CodingKeys: String, CodingKey { case path, body, waits, timeout, delay }
}

extension StepEnd {
    package init(of outcome: Outcome, at key: String, in run: RunRecord) {
        self.init(of: outcome, at: key, hiding: run.redactor, isForCode: run.open?.needsWorker == true)
    }

    /// The end of an actor's call. A reply that is not JSON counts as text.
    ///
    /// - Parameter isForCode: a function gets the reply, and would take `[redacted]` for the value.
    package init(of outcome: Outcome, at key: String, hiding secrets: Redactor, isForCode: Bool = false) {
        self.init(key: key)
        switch outcome {
        case .reply(let body):
            let text = JSONValue.string(String(decoding: body, as: UTF8.self))
            let value = (try? JSON.decode(JSONValue.self, from: body)) ?? text
            if value.depth > AgentLimits.valueDepthMax {
                self.error =
                    AgentError(
                        .tooLarge, "the actor's reply is nested more than \(AgentLimits.valueDepthMax) levels deep"
                    ).withUnknownOutcome().warningOfEffect
            } else if value != .null {
                let shown = secrets.redact(value)
                if isForCode, !secrets.isEmpty, shown != value {
                    self.error = AgentError.secret(in: "the actor's reply").withUnknownOutcome().warningOfEffect
                } else {
                    self.result = RawJSON(shown)
                }
            }
        case .failed(let error): self.error = secrets.redact(AgentError(wrapping: AgentError(ofMessage: error)))
        }
    }
}
