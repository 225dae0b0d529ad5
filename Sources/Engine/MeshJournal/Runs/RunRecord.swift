package import MeshAPI
package import MeshRuns
package import MeshStore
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

    package struct Receiver: Codable, Sendable {
        package var key: String
        package var name: String

        package init(key: String, name: String) {
            self.key = key
            self.name = name
        }

        private enum CodingKeys: String, CodingKey { case key, name }
    }

    /// The attempt that may record steps.
    package struct Claim: Codable, Sendable {
        /// Random for each execution, so that a repeated claim gets the same attempt.
        package var token: String
        package var host: String
        package var node: String
        /// The steps that it is executing.
        package var steps: [String] = []
        /// The ordinals of the steps that it has begun: all below `begunBelow`, and `begun`.
        var begunBelow = 0
        var begun: [Int] = []
        /// Until then the attempt may begin steps without asking, so only its own node can give it up.
        package var leaseEnd: UInt64?
        /// The version of its worker.
        package var code: WorkerVersion?
        package var at: UInt64?
        /// Its node is stopping, so it does not count as a failure.
        package var isDraining: Bool?
        /// The node of the parent's attempt, if that has reserved this claim on another node.
        package var callerHost: String?

        package init(
            token: String, host: String, node: String, steps: [String] = [], begunBelow: Int = 0, begun: [Int] = [],
            leaseEnd: UInt64? = nil, code: WorkerVersion? = nil, at: UInt64? = nil, isDraining: Bool? = nil,
            callerHost: String? = nil
        ) {
            self.token = token
            self.host = host
            self.node = node
            self.steps = steps
            self.begunBelow = begunBelow
            self.begun = begun
            self.leaseEnd = leaseEnd
            self.code = code
            self.at = at
            self.isDraining = isDraining
            self.callerHost = callerHost
        }

        private enum CodingKeys: String, CodingKey {
            case token, host, node, steps, begunBelow, begun, leaseEnd, code, at, callerHost
            case isDraining = "isExcused"
        }

        /// Returns false for an ordinal that was seen before.
        package mutating func admit(_ ordinal: Int) -> Bool {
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
    package var fingerprint: String
    package var digitsDigest: String?
    package var created: UInt64
    package var retention: UInt64
    @Boxed package var tags: RunTags? = nil
    @Boxed package var attachments: Attachments? = nil
    @Boxed package var keyMarker: KeyMarker? = nil
    @Boxed package var trace: RunTrace? = nil
    package var undo: UndoMode?
    package var isDetached: Bool?
    /// For this and `tokensPerDay`, see `RunRequest`.
    package var owner: String?
    package var tokensPerDay: Int?

    // MARK: Progress

    package var status = RunStatus.pending
    package var attempts = 0
    package var journal = SegmentedLog()
    @Boxed package var open: OpenRun?
    @Boxed package var summary: RunSummary? = nil
    /// The latest progress of its function.
    package var reported: RawJSON?
    package var warnings: [RunWarning]?
    /// The files that it has begun with, once it has used them. The run is a holder in that snapshot's store.
    @Boxed package var workspace: Snapshot? = nil

    // MARK: The index

    /// The run's place in `RunIndex`, or in the slot index.
    package var order: String?
    package var slot: Int?
    /// When its status last changed. Nil for a run of the slot index.
    package var changed: UInt64?
    /// Whether `RunIndex` lists it under its parent, and all of its children under it. A stored run may lack these lists.
    package var hasChildList: Bool?

    // MARK: Versions

    /// The version of the worker that has last recorded a step, or else of the contract that accepted the run.
    @Boxed package var code: WorkerVersion? = nil
    /// The version of the worker that recorded the copied steps, until the run records one of its own.
    @Boxed package var copiedCode: WorkerVersion? = nil
    /// `code` is what its parent's worker serves.
    package var inheritsCode: Bool?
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
    package var unreceived: [String: Int]?

    package init(
        agent: String, session: String? = nil, parent: RunParent? = nil, actor: String? = nil, fingerprint: String,
        digitsDigest: String? = nil, created: UInt64, retention: UInt64, tags: RunTags? = nil,
        attachments: Attachments? = nil, keyMarker: KeyMarker? = nil, trace: RunTrace? = nil, undo: UndoMode? = nil,
        isDetached: Bool? = nil, owner: String? = nil, tokensPerDay: Int? = nil, status: RunStatus = RunStatus.pending,
        attempts: Int = 0, journal: SegmentedLog = SegmentedLog(), open: OpenRun? = nil, summary: RunSummary? = nil,
        reported: RawJSON? = nil, warnings: [RunWarning]? = nil, workspace: Snapshot? = nil, order: String? = nil,
        slot: Int? = nil, changed: UInt64? = nil, hasChildList: Bool? = nil, code: WorkerVersion? = nil,
        copiedCode: WorkerVersion? = nil, inheritsCode: Bool? = nil, release: ReleaseID? = nil, history: Int? = nil,
        isAside: Bool? = nil, joined: String? = nil, lineage: Lineage? = nil, budget: Budget? = nil,
        timeout: UInt64? = nil, unreceived: [String: Int]? = nil
    ) {
        self.agent = agent
        self.session = session
        self.parent = parent
        self.actor = actor
        self.fingerprint = fingerprint
        self.digitsDigest = digitsDigest
        self.created = created
        self.retention = retention
        self.tags = tags
        self.attachments = attachments
        self.keyMarker = keyMarker
        self.trace = trace
        self.undo = undo
        self.isDetached = isDetached
        self.owner = owner
        self.tokensPerDay = tokensPerDay
        self.status = status
        self.attempts = attempts
        self.journal = journal
        self.open = open
        self.summary = summary
        self.reported = reported
        self.warnings = warnings
        self.workspace = workspace
        self.order = order
        self.slot = slot
        self.changed = changed
        self.hasChildList = hasChildList
        self.code = code
        self.copiedCode = copiedCode
        self.inheritsCode = inheritsCode
        self.release = release
        self.history = history
        self.isAside = isAside
        self.joined = joined
        self.lineage = lineage
        self.budget = budget
        self.timeout = timeout
        self.unreceived = unreceived
    }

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
    package func child(at step: String, of run: String) -> String { digest(run, String(self.created), step) }

    package func isRepeated(by request: RunRequest) -> Bool {
        // The digits are compared only if both sides have their digest.
        let digits = Set([request.digitsDigest, self.digitsDigest].compactMap(\.self))
        let users = Set([request.tags?.user, self.tags?.user].compactMap(\.self))
        return request.fingerprint == self.fingerprint && digits.count < 2 && users.count < 2
            && request.owner == self.owner && request.tags?.base == self.tags?.base
    }
}

extension RunRecord {
    /// A batch and a flow's side branch have their agent's name, but not its limits. A trial has those of its draft.
    package var followsLimits: Bool {
        self.rows == nil && self.isDetached != true && !self.isTrial && self.undo != .only
    }

    package var isTrial: Bool { self.tags?.labels?[Trial.label] != nil }

    /// Its children have the label too, but applied definitions. The run of a case calls the draft as its child.
    package var isDraft: Bool {
        self.tags?.labels?[Trial.label] == Trial.draft
            && (self.parent == nil || self.parent?.run == self.tags?.evaluation?.run)
    }
}

/// What a run stores instead of its caller's provider key: which node has the key, and under what name.
package struct KeyMarker: Codable, Sendable {
    package var node: String
    package var token: String

    package init(node: String, token: String) {
        self.node = node
        self.token = token
    }

    private enum CodingKeys: String, CodingKey { case node, token }
}

extension RunRecord {
    /// For what is shown of this run. It also has the secrets of the run's deployed version.
    package var redactor: Redactor { Secrets.redactor(of: self.release) }
}
