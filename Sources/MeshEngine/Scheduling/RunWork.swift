/// What the leader of a run's partition must do for the run. This is a stored format, like `JournalEntry`.
///
/// It is derived from the record, and stored as a key of the partition. A parked or finished run has none.
struct RunWork: Codable, Equatable, Sendable {
    enum Stage: Codable, Equatable, Sendable {
        /// It waits at a gate. Only a run whose ancestors hold gates can be part of a cycle of waits.
        case gated(mayDeadlock: Bool)
        /// It needs an attempt, from this time on.
        case ready(due: UInt64?)
        /// An attempt on this node has claimed it.
        case claimed(host: String, token: String)

        private enum CodingKeys: String, CodingKey { case gated, ready, claimed }
    }

    static let prefix = "w/"

    var agent: String
    var owner: String?
    var created: UInt64
    var dispatch: Int
    var needsWorker: Bool
    var hasBegun: Bool
    var stage: Stage

    private enum CodingKeys: String, CodingKey {
        case agent, owner, created, dispatch, needsWorker, hasBegun, stage
    }
}

extension RunRecord {
    var work: RunWork? {
        guard let open = self.open, open.isScheduled == true else { return nil }
        let stage: RunWork.Stage
        if let claim = open.claim {
            stage = .claimed(host: claim.host, token: claim.token)
        } else if open.awaitedGate != nil {
            stage = .gated(mayDeadlock: self.parent?.gates.isEmpty == false)
        } else if open.isParked {
            return nil
        } else {
            stage = .ready(due: open.due)
        }
        return RunWork(
            agent: self.agent, owner: self.owner, created: self.created, dispatch: open.dispatch,
            needsWorker: open.needsWorker == true, hasBegun: self.attempts > 0, stage: stage)
    }
}
