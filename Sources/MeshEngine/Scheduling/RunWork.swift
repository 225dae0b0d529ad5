/// What the leader of a run's partition must do for the run. This is a stored format, like `JournalEntry`.
///
/// It is derived from the record, and stored as a key of the partition. A parked or finished run has none.
struct RunWork: Codable, Equatable, Sendable {
    enum Stage: Codable, Equatable, Sendable {
        /// It waits at a gate. The gate's path is given if the run's ancestors hold gates, so that it may be in a cycle.
        case gated(suspect: String?)
        /// It needs an attempt, from this time on.
        case ready(due: UInt64?)
        /// An attempt on this node has claimed it.
        case claimed(host: String, token: String)

        private enum CodingKeys: String, CodingKey { case gated, ready, claimed }
    }

    /// Runs that wait for the same thing. An agent has two queues if its kind has changed under open runs.
    struct Queue: Hashable, Sendable {
        var agent: String
        var needsWorker: Bool
    }

    static let prefix = "w/"

    var agent: String
    var owner: String?
    var created: UInt64
    var dispatch: Int
    var needsWorker: Bool
    var hasBegun: Bool
    var stage: Stage

    var queue: Queue { Queue(agent: self.agent, needsWorker: self.needsWorker) }
    var suspectGate: String? { if case .gated(let path) = self.stage { path } else { nil } }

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
        } else if let gate = open.awaitedGate {
            stage = .gated(suspect: self.parent?.gates.isEmpty == false ? gate.path : nil)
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
