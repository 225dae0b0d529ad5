internal import MeshAPI
package import MeshRuns
internal import MeshStore
package import MeshWorkers
package import MeshWorkspaces

/// A run actor's state apart from its journal. This is a stored format, like `JournalEntry`.
package struct RunRecord: Boxable, Codable, Sendable {
    /// What ends a step that outlives its attempt. It is stored as the child's id, an empty text or a slash.
    package enum Wait: Codable, Equatable, Sendable {
        case child(String)
        /// A sleep, a question or a signal.
        case timer
        /// The outcome of a message.
        case actor

        package var child: String? { if case .child(let id) = self { id } else { nil } }

        package init(from decoder: any Decoder) throws {
            let id = try decoder.singleValueContainer().decode(String.self)
            self = id.isEmpty ? .timer : id == "/" ? .actor : .child(id)
        }

        package func encode(to encoder: any Encoder) throws {
            var container = encoder.singleValueContainer()
            try container.encode(self == .actor ? "/" : self.child ?? "")
        }
    }

    struct Receiver: Codable, Sendable {
        var key: String
        var name: String

        private enum CodingKeys: String, CodingKey { case key, name }
    }

    /// The attempt that may record steps.
    package struct Claim: Codable, Sendable {
        /// Random for each execution, so that a repeated claim gets the same attempt.
        var token: String
        var host: String
        var node: String
        /// The steps that it is executing.
        var steps: [String] = []
        /// The ordinals of the steps that it has begun: all below `begunBelow`, and `begun`.
        var begunBelow = 0
        var begun: [Int] = []
        /// Until then the attempt may begin steps without asking, so only its own node can give it up.
        var leaseEnd: UInt64?
        /// The version of its worker.
        var code: WorkerVersion?
        var at: UInt64?
        /// Its node is stopping, so it does not count as a failure.
        var isDraining: Bool?
        /// The node of the parent's attempt, if that has reserved this claim on another node.
        var callerHost: String?

        private enum CodingKeys: String, CodingKey {
            case token, host, node, steps, begunBelow, begun, leaseEnd, code, at, callerHost
            case isDraining = "isExcused"
        }

        /// Returns false for an ordinal that was seen before.
        mutating func admit(_ ordinal: Int) -> Bool {
            guard ordinal >= self.begunBelow, !self.begun.contains(ordinal) else { return false }
            self.begun.append(ordinal)
            while let next = self.begun.firstIndex(of: self.begunBelow) {
                self.begun.remove(at: next)
                self.begunBelow += 1
            }
            return true
        }
    }

    // MARK: The request

    package var agent: String
    package var session: String?
    @Boxed package var parent: RunParent? = nil
    /// The path of the actor whose turn has started it, or has started the run that it continues or retries.
    package var actor: String?
    var fingerprint: String
    var digitsDigest: String?
    package var created: UInt64
    var retention: UInt64
    @Boxed package var tags: RunTags? = nil
    @Boxed package var attachments: Attachments? = nil
    @Boxed package var keyMarker: KeyMarker? = nil
    @Boxed var trace: RunTrace? = nil
    package var undo: UndoMode?
    package var isDetached: Bool?
    /// For this and `tokensPerDay`, see `RunRequest`.
    package var owner: String?
    var tokensPerDay: Int?

    // MARK: Progress

    package var status = RunStatus.pending
    var attempts = 0
    var journal = SegmentedLog()
    @Boxed package var open: OpenRun?
    @Boxed var summary: RunSummary? = nil
    /// The latest progress of its function.
    var reported: RawJSON?
    package var warnings: [RunWarning]?
    /// The files that it has begun with, once it has used them. The run is a holder in that snapshot's store.
    @Boxed package var workspace: Snapshot? = nil

    // MARK: The index

    /// The run's place in `RunIndex`, or in the slot index.
    var order: String?
    var slot: Int?
    /// When its status last changed. Nil for a run of the slot index.
    var changed: UInt64?
    /// Whether `RunIndex` lists it under its parent, and all of its children under it. A stored run may lack these lists.
    package var hasChildList: Bool?

    // MARK: Versions

    /// The version of the worker that has last recorded a step, or else of the contract that accepted the run.
    @Boxed package var code: WorkerVersion? = nil
    /// The version of the worker that recorded the copied steps, until the run records one of its own.
    @Boxed var copiedCode: WorkerVersion? = nil
    /// `code` is what its parent's worker serves.
    var inheritsCode: Bool?
    /// The deployed version that it stays on.
    @Boxed package var release: ReleaseID? = nil

    // MARK: The session

    /// The number of its session's exchanges that it sees, once it has ended or if it is a retry.
    package var history: Int?
    /// A fork that adds nothing to its session, which has the earlier run's answer.
    package var isAside: Bool?
    /// The turn that has taken its steering message, or is about to.
    package var joined: String?

    // MARK: Retries and continuations

    @Boxed package var lineage: Lineage? = nil
    /// The budget of a run that has ended, for its retry.
    @Boxed package var budget: Budget? = nil
    package var timeout: UInt64?
    /// How many signals of each name the run had neither received nor passed on when it ended.
    var unreceived: [String: Int]?

    private enum CodingKeys: String, CodingKey {
        case agent, session, parent, fingerprint, created, retention, status, attempts, journal, order, slot, trace
        case hasChildList, reported, joined, workspace, summary, actor
        case open, owner, tokensPerDay, keyMarker, attachments, digitsDigest, tags, isDetached, code, copiedCode
        case lineage, undo, budget, timeout, changed, history, isAside, warnings, unreceived, inheritsCode, release
    }

    /// The run that it has continued as. A retry is none.
    package var continuation: String? { self.status == .completed ? self.lineage?.next : nil }

    /// Nil unless the run is a batch.
    package var rows: BatchRows? { self.attachments?.rows }

    package var stall: RunStall? { self.open?.stall.map { $0.report ?? RunStall(at: $0.step, $0.reason) } }

    /// The code that a replay is compared with.
    package var writer: WorkerVersion? { self.copiedCode ?? self.code }

    /// The id of the child that a step of this run starts, unless the attempt chooses one in the run's partition.
    func child(at step: String, of run: String) -> String { digest(run, String(self.created), step) }

    func isRepeated(by request: RunRequest) -> Bool {
        // The digits are compared only if both sides have their digest.
        let digits = Set([request.digitsDigest, self.digitsDigest].compactMap(\.self))
        let users = Set([request.tags?.user, self.tags?.user].compactMap(\.self))
        return request.fingerprint == self.fingerprint && digits.count < 2 && users.count < 2
            && request.owner == self.owner && request.tags?.base == self.tags?.base
    }
}

extension RunRecord {
    /// A batch and a flow's side branch have their agent's name, but not its limits. A trial has those of its draft.
    var followsLimits: Bool { self.rows == nil && self.isDetached != true && !self.isTrial && self.undo != .only }

    package var isTrial: Bool { self.tags?.labels?[Trial.label] != nil }

    /// Its children have the label too, but applied definitions. The run of a case calls the draft as its child.
    package var isDraft: Bool {
        self.tags?.labels?[Trial.label] == Trial.draft
            && (self.parent == nil || self.parent?.run == self.tags?.evaluation?.run)
    }
}
