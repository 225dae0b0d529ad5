internal import MeshAPI
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers

/// What an attempt's function and its supervisor share.
struct AttemptState {
    /// How far the function agrees with the journal.
    struct Replay {
        /// Only if a worker executes the function.
        var check: ReplayCheck?
        /// Only if that worker follows the journal's order.
        var order: OutcomeOrder?
        var copied = CopiedSteps()
        /// New steps that wait for the replay.
        var held = 0
        var stall: RunStall?
        /// The keys of the steps that the stall has stopped.
        var stoppedKeys: [String] = []
        /// What the worker has said about the steps that the node has asked about, by their keys.
        var descriptions: [String: WorkerFrame.Description] = [:]
        /// The function is replayed to undo its steps, and has not begun with that.
        var awaitsUndo = false
    }

    /// What the function's branches wait for. It decides whether the run may park.
    struct Waits {
        var queue: StepQueue
        /// The keys of the waits at which branches are suspended.
        var awaited: Set<String> = []
        /// The steps that wait for a model's provider, in order.
        var throttled: [WaitingStep.Place] = []
        /// The keys of the steps that let the run park while a wait inside them is open.
        var parkingKeys: Set<String> = []
        /// Branches in progress. The run parks only if each of them is suspended at a wait.
        var branches = 1
        /// Children whose chunks the function is reading.
        var streams = 0
        /// The names of the signals that the function has asked for, by their steps' keys.
        var receives: [String: String] = [:]

        /// The keys of the throttled steps that a later attempt may begin again.
        fileprivate var restartable: [String] { self.throttled.filter(\.mayRestart).map(\.key) }

        /// The keys that steps around the waiting and the queued ones would have.
        fileprivate var enclosingKeys: Set<String> {
            Set(self.awaited.union(self.queue.waiting).union(self.restartable).flatMap(StepKey.outerKeys))
        }
    }

    /// How far the attempt is in leaving a node or a worker that is stopping.
    struct Drain {
        /// The worker is being drained.
        var shouldYield = false
        /// The node or the worker is being drained, and a branch has stopped before its next step.
        var isYielding = false
        /// The run actor was told that this node is stopping.
        var isReported = false
    }

    /// The runs that this attempt starts as its steps.
    struct Children {
        /// The ids of those that it has started, by their steps' keys.
        var ids: [String: String] = [:]
        /// For the ends of those that execute on other nodes, by their steps' keys.
        var completions: [String: RunService.Subscription] = [:]
        /// Ends once the latest child's step was sent. Nil until a child has waited for a slot on another node.
        var lastSent: AsyncStream<Void>?
        /// The keys of those whose answers ended at a token limit.
        var truncated: Set<String> = []
        /// How many wait for their turn to start.
        var queued = 0
        /// They are left out of the run's events.
        var areHidden = false
    }

    /// As last read. It need not contain the steps that this attempt has executed.
    var history: RunHistory
    /// Until then no other attempt can have taken the run.
    var leaseEnd: ContinuousClock.Instant
    var replay = Replay()
    var waits: Waits
    var drain = Drain()
    var children = Children()

    // MARK: Steps

    /// How many steps this attempt has begun.
    var ordinal = 0
    /// The keys of the steps that are executing or being recorded.
    var busyKeys: [String] = []
    /// The keys of the steps that were in progress at the latest failure of another.
    var besideFailure: [String] = []
    /// When `busy` or `waits.awaited` last changed.
    var changed = ContinuousClock.now
    /// The findings of the steps that this attempt has executed, by their keys.
    var findings: [String: Findings] = [:]
    var calls = CallLinks()
    /// The function has gone past this end, which may not have committed yet.
    var heldEnd: JoinedCommits.HeldEnd?
    /// It has taken a step that may count in the account for its parent.
    var mayHaveEffects = false
    /// By the keys of their steps, until these end.
    var networkUse: [String: NetworkUse] = [:]
    var hasToldEarlierWrites = false
    /// The latest step that had text, and the latest one that was canceled with text.
    var lastText: StepEnd?
    var partialText: StepEnd?

    // MARK: Retries

    var failures: SeenFailures
    /// What the worker has said about the steps that have no facts yet, by their keys.
    var hints: [String: Hint] = [:]
    /// A step of this attempt may have taken effect.
    var hasEffect = false
    /// Only if the run has a table, from its first step on.
    @Boxed var retry: RetryState? = nil
    /// The rows of the table that are for its children, once the first of those is resumed.
    var childSettlements: [EarlierStep]?

    // MARK: The worker

    var worker: WorkerChannel?
    /// Until then the worker may begin steps without asking.
    var termEnd: ContinuousClock.Instant?
    /// The keys of the worker's frames inside which the node takes steps of its own.
    var lentKeys: Set<String> = []
    /// The worker has ended the function, so the steps in progress will never end.
    var hasReturned = false

    // MARK: The conversation and the files

    var turn = SessionRun.Notes()
    /// The conversation of the run's case after the agent's input rules.
    var filteredHistory: [ChatMessage]?
    var files: [FileChange] = []
    var workspace: Workspace.Shared?
    /// What a worker's function has written below `/state`, if its session's files are a workspace.
    var lastWrites: [String: FileWrite] = [:]
    /// What those writes have made of a `LentWorkspace`.
    var lastChange: WorkspaceChange?

    // MARK: Results

    /// The latest progress, unless the run actor has it.
    var progress: JSONValue?
    var warnings: [RunWarning]?
    var outcome: Result<JSONValue, AgentError>?
    /// The run that continues this one.
    var next: RunRequest?
    /// Nothing more may be recorded.
    var isOver = false

    var busy: Int { self.busyKeys.count }

    /// The end of a step may change what the supervisor does, or release a step that waits for the replay.
    var awaitsStepEnd: Bool {
        self.drain.isYielding || self.drain.shouldYield || self.replay.stall != nil || self.replay.held > 0
            || self.progress != nil || !self.waits.awaited.isEmpty || !self.waits.throttled.isEmpty
    }

    /// Nothing executes, so the attempt may end.
    var isIdle: Bool {
        let busy = Set(self.busyKeys).subtracting(self.waits.restartable)
        return self.replay.held == 0 && self.waits.queue.admitted.isEmpty
            && self.waits.parkingKeys.isSuperset(of: busy)
            && (busy.isEmpty || self.waits.enclosingKeys.isSuperset(of: busy))
    }

    /// No step in progress can end any more: a step does not while one inside it is stopped.
    var isStuck: Bool {
        guard self.replay.stall != nil, self.replay.held == 0 else { return self.hasReturned }
        let outer = self.waits.enclosingKeys.union(self.replay.stoppedKeys.flatMap(StepKey.outerKeys))
        return self.hasReturned || outer.union(self.waits.restartable).isSuperset(of: self.busyKeys)
    }

    /// A step no longer waits for the replay. That counts as activity, so the run does not park at once.
    mutating func releaseHold() {
        self.replay.held -= 1
        self.changed = .now
    }
}
