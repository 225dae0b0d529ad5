package import MeshAPI
internal import MeshCore
package import MeshJournal
internal import MeshMailboxes
internal import MeshRuns
package import MeshStore

extension RunCallbacks {
    /// If the actor has no callback for this outcome, only its life learns that the callback has ended.
    ///
    /// A `reference` is the id of a run whose output does not fit into the message.
    package func send(_ outcome: Result<RawJSON, AgentError>, reference: String = "", in turn: inout ActorTurn) {
        guard let path = try? ActorPath(self.actor) else { return }
        let (call, sent): (String?, Outcome)
        switch outcome {
        case .success(let output): (call, sent) = (self.onReply, .reply(output.bytes))
        case .failure(let error): (call, sent) = (self.onError, .failed(self.failure(error)))
        }
        guard call != nil || self.life != nil else { return }
        var sending =
            call.map { TurnAnswer.Sending(callback: Array($0.utf8), outcome: sent, to: path) }
            ?? TurnAnswer.Sending(to: path, [])
        sending.calledLife = self.life.flatMap(ActorLife.init)
        sending.trace = self.trace
        sending.reference = reference
        turn.answer.sendings.append(sending)
    }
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
        guard let callbacks, callbacks.onReply != nil else {
            callbacks?.send(.success(.null), in: &self.turn)
            return self.turn.release(end.parentBlob)
        }
        guard let blob = end.parentBlob else { return callbacks.send(.success(end.output ?? .null), in: &self.turn) }
        guard blob.size > RunCallbacks.outputBytesMax else {
            self.turn.claim(blob)
            return self.turn.tell(SystemPath.relay(self.turn.runID), LargeOutput(blob: blob, to: callbacks))
        }
        self.turn.release(blob)
        let run = self.turn.runID
        callbacks.send(.success(RawJSON(JSONValue.object(["run": .string(run)]))), reference: run, in: &self.turn)
    }
}
