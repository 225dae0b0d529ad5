package import MeshAPI
package import MeshCore
package import MeshStore

/// Where the outcome of a run goes that an actor has started. A stored format, like `JournalEntry`.
///
/// Only one run of a lineage has them at a time, and it removes them in the turn that calls back.
package struct RunCallbacks: Codable, Sendable {
    /// In the run's state. They are not in its record, which every turn writes.
    package static let key = "callbacks"
    /// A message to the actor has the output and the callback.
    package static let outputBytesMax = 768 << 10

    package var actor: String
    /// The id that the actor's turn knows.
    package var run: String
    package var onReply: String?
    package var onError: String?
    /// That of the turn that has started the run.
    package var trace: String?
    /// The actor's life, as an `ActorLife` writes it. Nil from 0.7.0.
    package var life: String?

    package init(actor: String, run: String, onReply: String? = nil, onError: String? = nil, trace: String? = nil) {
        self.actor = actor
        self.run = run
        self.onReply = onReply
        self.onError = onError
        self.trace = trace
    }

    private enum CodingKeys: String, CodingKey { case actor, run, onReply, onError, trace, life }

    /// In the form of a refusal, so that the actor gets the run's own code.
    package func failure(_ error: AgentError) -> MeshError {
        var details = error.details?.object ?? [:]
        details["traceback"] = nil
        if JSONValue.object(details).json.utf8.count > HandlerCause.detailsBytesMax - 256 { details = [:] }
        details["run"] = .string(self.run)
        var failure = MeshError(.handlerFailed, error.message, hint: error.hint, accepted: .yes)
        failure.cause = HandlerCause(code: error.code, details: JSONValue.object(details).json, isRefusal: true)
        return failure
    }
}

extension RunRecord {
    /// Its parent or its actor needs a copy of a large output.
    package var handsOutputOn: Bool { self.parent != nil || self.actor != nil }
}

/// Asks `LargeReplies` to send a run's output from its blob. It waits in a mailbox, so it is a stored format.
package struct LargeOutput: Codable {
    package var blob: Blob
    package var to: RunCallbacks

    package init(blob: Blob, to: RunCallbacks) {
        self.blob = blob
        self.to = to
    }

    private enum CodingKeys: String, CodingKey { case blob, to }
}
