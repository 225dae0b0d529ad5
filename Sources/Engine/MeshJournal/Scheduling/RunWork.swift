package import MeshWorkers

/// What the leader of a run's partition must do for the run. This is a stored format, like `JournalEntry`.
///
/// It is derived from the record, and stored as a key of the partition. A finished run has none, and a parked one only
/// if it has stalled.
package struct RunWork: Codable, Equatable, Sendable {
    package enum Stage: Codable, Equatable, Sendable {
        /// It waits at a gate. The gate's path is given if the run's ancestors hold gates, so that it may be in a cycle.
        case gated(suspect: String?)
        /// It needs an attempt, from this time on.
        case ready(due: UInt64?)
        /// An attempt on this node has claimed it.
        case claimed(host: String, token: String)
        /// It waits for a worker with other code, or one that has attached after this time.
        case stalled(since: UInt64, tried: [WorkerVersion])

        private enum CodingKeys: String, CodingKey { case gated, ready, claimed, stalled }
    }

    /// What a run asks of its worker; see `Engine.route`.
    package struct Need: Codable, Hashable, Sendable {
        package var version: String?
        /// Tells workers apart whose code has changed under one given version.
        package var source: String?
        package var hasBegun: Bool?
        /// No other version will do.
        package var waits: Bool?
        package var suspicion: Int?
        /// Its parent's worker serves this version, so no other will do while it is attached.
        package var isInherited: Bool?
        /// Only this deployed worker will do.
        package var release: ReleaseID?

        package init(
            version: String? = nil, source: String? = nil, hasBegun: Bool? = nil, waits: Bool? = nil,
            suspicion: Int? = nil, isInherited: Bool? = nil, release: ReleaseID? = nil
        ) {
            self.version = version
            self.source = source
            self.hasBegun = hasBegun
            self.waits = waits
            self.suspicion = suspicion
            self.isInherited = isInherited
            self.release = release
        }

        private enum CodingKeys: String, CodingKey {
            case version, source, hasBegun, waits, suspicion, isInherited, release
        }

        static func first(_ code: WorkerVersion?, isInherited: Bool?, release: ReleaseID?) -> Need? {
            if let release, release.worker != nil { return Need(release: release) }
            guard let code, isInherited == true else { return code?.version.map { Need(version: $0) } }
            return Need(version: code.name, source: code.version == nil ? nil : code.source, isInherited: true)
        }
    }

    /// Runs that wait for the same thing.
    package struct Queue: Hashable, Sendable {
        package var agent: String
        package var needsWorker: Bool
        package var need: Need?

        package init(agent: String, needsWorker: Bool, need: Need? = nil) {
            self.agent = agent
            self.needsWorker = needsWorker
            self.need = need
        }
    }

    package static let prefix = "w/"
    /// Stands for the agent of a run that is closing. No agent has this name, so any node qualifies.
    package static let closing = "~closing"
    package static let ownLimits = "own"
    /// A stalled run tries no more kinds of code than this, until a new worker attaches.
    package static let triesMax = 16

    package var agent: String
    package var owner: String?
    /// When the run was created or, if it was delayed, when it became due.
    package var created: UInt64
    package var dispatch: Int
    package var needsWorker: Bool
    package var hasBegun: Bool
    package var stage: Stage
    package var need: Need?
    package var priority: Int?
    /// The `Gate.signature` of a run that has a `RunSummary`, or `ownLimits`.
    package var limits: String?

    package var queue: Queue { Queue(agent: self.agent, needsWorker: self.needsWorker, need: self.need) }
    package var suspectGate: String? { if case .gated(let path) = self.stage { path } else { nil } }

    private enum CodingKeys: String, CodingKey {
        case agent, owner, created, dispatch, needsWorker, hasBegun, stage, need, priority, limits
    }
}

extension RunRecord {
    package var work: RunWork? {
        guard let open = self.open, open.isScheduled else { return nil }
        let stage: RunWork.Stage
        switch open.phase {
        case .executing(let claim): stage = .claimed(host: claim.host, token: claim.token)
        case .queued(let due, _): stage = .ready(due: due)
        case .held, .delayed: return nil
        case .parked where open.awaitedGate == nil:
            guard let stall = open.stall else { return nil }
            stage = .stalled(since: stall.since ?? 0, tried: stall.tried)
        case .gated, .parked:
            let isSuspect = self.parent.map { !$0.gates.isEmpty || open.gates.hasChanged == true } ?? false
            stage = .gated(suspect: isSuspect ? open.awaitedGate?.path : nil)
        }
        let limits = self.followsLimits ? Gate.signature(of: open.gates.all) : RunWork.ownLimits
        return RunWork(
            agent: open.closing == nil ? self.agent : RunWork.closing, owner: self.owner,
            created: open.delayEnd ?? self.created, dispatch: open.dispatch,
            needsWorker: open.needsWorker, hasBegun: self.attempts > 0, stage: stage,
            need: open.needsWorker ? self.need(open) : nil, priority: self.tags?.priority,
            limits: self.summary == nil ? nil : limits)
    }

    /// A run whose attempts keep ending without a step may be crashing its workers, so it gets less and less company.
    private func need(_ open: OpenRun) -> RunWork.Need? {
        guard self.attempts > 0 || open.undoing != nil else {
            return RunWork.Need.first(self.code, isInherited: self.inheritsCode, release: self.release)
        }
        let code = open.stall?.trial ?? self.code
        return RunWork.Need(
            version: code?.name, source: code?.version == nil ? nil : code?.source, hasBegun: true,
            waits: open.waitsForVersion ? true : nil,
            suspicion: open.failures < 2 ? nil : open.failures == 2 ? 1 : AgentRoute.suspicionMax,
            release: self.release)
    }
}

extension RunRequest {
    /// That of its first attempt.
    package var need: RunWork.Need? {
        RunWork.Need.first(self.code, isInherited: self.inheritsCode, release: self.definition.release)
    }
}
