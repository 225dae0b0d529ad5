internal import MeshAPI
internal import MeshRuns
internal import Synchronization

extension WorkerExecution {
    /// The outcome after which the function has asked for a step. The `after` of a chat names its previous round.
    private struct Cause: Decodable {
        var after: String?
        var afterOutcome: String?

        private enum CodingKeys: String, CodingKey {
            case after
            case afterOutcome = "after_outcome"
        }
    }

    /// Keeps what a frame says for its step's `StepFacts`. Its cause matters only after a failure, and is not read before.
    func noteHint(of parsed: WorkerLine, in line: [UInt8]) {
        var (hint, isChat) = (FactSources.Hint(), false)
        let key: String
        switch parsed {
        case .frame(.step(let own, let step)): (key, hint.isHidden) = (own, step.hidden == true)
        case .frame(.request(let own, .chat(let chat))): (key, hint.previous, isChat) = (own, chat.after, true)
        case .frame(.request(let own, let request)) where request.isStep: key = own
        default: return
        }
        if self.attempt.factSources.withLock({ $0.hasFailures }), let cause = try? JSON.decode(Cause.self, from: line) {
            hint.cause = isChat ? cause.afterOutcome : cause.after
        }
        if hint.isHidden, key.utf8.contains(UInt8(ascii: "/")), self.attempt.keepsAnswers {
            hint.trigger = (try? JSON.decode(Cause.self, from: line))?.after?.clipped(to: WorkerFrame.keyBytesMax)
        }
        guard hint.isHidden || hint.cause != nil || hint.previous != nil else { return }
        self.attempt.factSources.withLock { [hint] in $0.note(hint, at: key) }
    }
}
