internal import MeshAPI
internal import MeshCore
internal import MeshRuns
internal import MeshStore

/// Where the outcome of a run goes that an actor has started. A stored format, like `JournalEntry`.
///
/// Only one run of a lineage has them at a time, and it removes them in the turn that calls back.
package struct RunCallbacks: Codable, Sendable {
    /// In the run's state. They are not in its record, which every turn writes.
    static let key = "callbacks"
    /// A message to the actor has the output and the callback.
    static let outputBytesMax = 768 << 10

    var actor: String
    /// The id that the actor's turn knows.
    var run: String
    var onReply: String?
    var onError: String?
    /// That of the turn that has started the run.
    var trace: String?

    private enum CodingKeys: String, CodingKey { case actor, run, onReply, onError, trace }

    /// Sends nothing if the actor has no callback for this outcome.
    func send(_ outcome: Result<RawJSON, AgentError>, in turn: inout ActorTurn) {
        guard let path = try? ActorPath(self.actor) else { return }
        let (call, sent): (String?, Outcome)
        switch outcome {
        case .success(let output): (call, sent) = (self.onReply, .reply(output.bytes))
        case .failure(let error): (call, sent) = (self.onError, .failed(self.failure(error)))
        }
        guard let call else { return }
        var sending = TurnAnswer.Sending(callback: Array(call.utf8), outcome: sent, to: path)
        sending.trace = self.trace
        turn.answer.sendings.append(sending)
    }

    /// In the form of a refusal, so that the actor gets the run's own code.
    private func failure(_ error: AgentError) -> MeshError {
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
    var handsOutputOn: Bool { self.parent != nil || self.actor != nil }
}

/// Asks `LargeReplies` to send a run's output from its blob. It waits in a mailbox, so it is a stored format.
struct LargeOutput: Codable {
    var blob: Blob
    var to: RunCallbacks

    private enum CodingKeys: String, CodingKey { case blob, to }
}

extension RunMachine {
    mutating func takeCallbacks() -> RunCallbacks? {
        guard self.record.actor != nil, let callbacks = try? self.turn.load(RunCallbacks.key, as: RunCallbacks.self)
        else { return nil }
        self.turn.state[RunCallbacks.key] = nil
        return callbacks
    }

    /// In the last turn of the last run of a lineage.
    mutating func callBack(with end: RunEnd) {
        guard self.record.actor != nil else { return }
        let callbacks = self.takeCallbacks()
        guard end.status == .completed else {
            let canceled = AgentError(.canceled, "the run of \(self.record.agent) was canceled")
            callbacks?.send(.failure(end.error ?? canceled), in: &self.turn)
            return
        }
        guard let callbacks, callbacks.onReply != nil else { return self.turn.release(end.parentBlob) }
        guard let blob = end.parentBlob else { return callbacks.send(.success(end.output ?? .null), in: &self.turn) }
        guard blob.size > RunCallbacks.outputBytesMax else {
            self.turn.claim(blob)
            return self.turn.tell(SystemPath.relay(self.turn.runID), LargeOutput(blob: blob, to: callbacks))
        }
        self.turn.release(blob)
        let problem = "the output has more than the \(RunCallbacks.outputBytesMax >> 10) KiB that on_reply can get"
        RunWarning(at: nil, problem).add(to: &self.record.warnings)
        let error = AgentError(.tooLarge, "the run has completed, but \(problem)", hint: "read it from the run")
        callbacks.send(.failure(error), in: &self.turn)
    }
}
