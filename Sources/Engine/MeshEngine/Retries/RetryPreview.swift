package import MeshAPI
internal import MeshJournal
package import MeshRuns
internal import MeshStore

/// What a retry would execute again, and what a person must settle. A child's step follows its key and a slash.
package struct RetryPreview: Codable, Sendable {
    /// A step that the retry cannot decide.
    package struct Unsettled: Codable, Sendable {
        package var step: String
        package var name: String
        @Nullable package var input: JSONValue?
        package var reason: String
        /// The first few of the earlier effects that it could be.
        package var candidates: [Candidate] = []
    }

    package struct Candidate: Codable, Sendable {
        /// Its key in the run that took it.
        package var step: String
        /// `completed`, or `unknown` if it or its fallback may have taken effect.
        package var state: String
        package var input: JSONValue?
        package var result: JSONValue?
    }

    package struct Failure: Codable, Sendable {
        package var step: String
        package var name: String
        package var error: String
    }

    /// How the steps of a child that starts from its beginning repeat.
    enum Restart { case all, exceptOnce, ifChanged }

    private static let keysMax = 1_000
    private static let childrenMax = 200

    /// These execute again if the code reaches them. They have completed, or may have taken effect.
    package private(set) var repeats: [String] = []
    /// These execute again only if the code now gives them another name or other arguments.
    package private(set) var repeatsIfChanged: [String] = []
    /// The steps that the new run does not keep, and whose network writes stay in effect. Nil if there are none.
    package private(set) var stayingWrites: [String]?
    package private(set) var unsettled: [Unsettled] = []
    /// The `once` steps that were stopped, and that get `outcome_unknown` unless they are settled.
    package private(set) var interrupted: [String] = []
    package private(set) var replayedFailures: [Failure] = []
    /// The `once` steps that execute again, because their errors count as a known outcome.
    package private(set) var failedOnce: [Failure] = []
    /// False if there are too many steps, or if a child has expired, has continued or may not be read.
    package private(set) var isComplete = true
    /// The completed steps that the retry does not keep, however many they are.
    private(set) var discards: [String] = []
    private var childrenRead = 0
    /// It reads a child whose failure the retry only replays, so that child is not retried.
    private var isOfReplayedChild = false

    package init() {}

    /// The run stalls or fails again unless a person settles a step.
    package var needsPerson: Bool { !self.unsettled.isEmpty || !self.interrupted.isEmpty }

    /// Adds the keys of another run that are not listed yet. Nil stands for a run that was not read.
    package mutating func merge(_ other: RetryPreview?) {
        guard let other, self.repeats.count + self.repeatsIfChanged.count < Self.keysMax else {
            self.isComplete = false
            return
        }
        self.repeats = Set(self.repeats + other.repeats).sorted()
        self.repeatsIfChanged = Set(self.repeatsIfChanged + other.repeatsIfChanged).subtracting(self.repeats).sorted()
        if let keys = other.stayingWrites { self.stayingWrites = Set(keys + (self.stayingWrites ?? [])).sorted() }
        self.isComplete = self.isComplete && other.isComplete
    }

    mutating func add(_ run: RunHistory, _ request: RetryRequest, below prefix: String, in service: AgentService)
        async throws
    {
        if self.isOfReplayedChild, !run.hasRecognizableSteps { return }
        try run.checkHasRecognizableSteps(calledAt: prefix.isEmpty ? nil : String(prefix.dropLast()))
        let plan = try RetryPlan(run, request)
        let showsErrors = Self.showsValues(of: run, to: service)
        try await self.addDoubts(of: run, below: prefix, in: service)
        for step in plan.forgotten { try await self.add(step, .all, below: prefix, in: service) }
        for row in plan.table where row.path == nil && row.outcome != .retired {
            // The steps of the runs before this one have other keys.
            let own = run.steps[row.end?.key ?? row.start.key].flatMap { $0.start.effect == row.slot ? $0 : nil }
            let step = own ?? row.step
            if row.has(.settled) {
                if row.outcome != .completed, row.has(.effect), step.calledRun == nil {
                    self.list(prefix + row.start.key, .all)
                }
                if row.outcome == .completed || step.calledRun == nil { continue }
            }
            if row.outcome == .failed, !row.has(.keepsEnd), !row.has(.effect),
                row.start.facts?.requests?.mayHaveExpired(at: wallClock()) == true
            {
                self.list(prefix + row.start.key, .all)
            }
            switch row.outcome {
            case .completed, .undone:
                let restart: Restart = row.has(.keepsEnd) ? .ifChanged : row.outcome == .undone ? .all : .exceptOnce
                let child = try await self.add(step, restart, below: prefix, in: service)
                // An undone child starts again with a table, unless it has continued as new runs.
                if row.outcome == .undone, child?.record.lineage?.next == nil, !self.isOfReplayedChild {
                    try child?.checkHasRecognizableSteps(calledAt: prefix + step.start.key)
                }
            case .unknown where row.has(.once):
                var step = step
                step.start.facts?.mayBeUndone = row.start.facts?.mayBeUndone
                if own != nil { self.noteUnknown(step, of: run, below: prefix, in: service) }
            case _ where row.has(.keepsEnd): break
            case _ where step.calledRun != nil:
                let met = (self.unsettled, self.interrupted, self.replayedFailures, self.failedOnce)
                try await self.add(resuming: step, request.forChild(in: row.slot), below: prefix, in: service)
                // Only a child of this very run has a key that a settlement can name.
                if own == nil { (self.unsettled, self.interrupted, self.replayedFailures, self.failedOnce) = met }
            default:
                if row.has(.effect) { self.list(prefix + row.start.key, .all) }
                if row.has(.once), own != nil, self.failedOnce.count < Self.keysMax, let error = step.end?.error {
                    self.failedOnce.append(Failure(step, error, below: prefix, showsMessage: showsErrors))
                }
            }
        }
        // A fork starts the children that it does not keep from their beginning.
        for step in plan.unkept where plan.isFork && step.calledRun != nil && !step.hasSucceeded {
            try await self.add(step, .all, below: prefix, in: service)
        }
        self.discard(plan.unkept.filter { $0.start.isBookkeeping || $0.start.kind == .signal }, below: prefix)
        for step in plan.writes.forgotten { self.noteWrites(at: prefix + step.start.key) }
        try await self.add(copies: plan.kept, of: run, below: prefix, in: service)
        for step in plan.kept where step.start.copy == .resumed && step.end == nil {
            try await self.add(resuming: step, request.forChild(in: step.start.effect), below: prefix, in: service)
        }
        for step in plan.standing where step.calledRun != nil && !plan.isFork {
            var inner = RetryPreview()
            inner.childrenRead = self.childrenRead
            inner.isOfReplayedChild = true
            try await inner.add(resuming: step, RetryRequest(), below: prefix, in: service)
            self.childrenRead = inner.childrenRead
            self.unsettled += inner.unsettled
            self.replayedFailures += inner.replayedFailures
        }
        for step in plan.standing where step.start.mayTakeEffect && step.start.call == nil && !plan.isFork {
            guard let error = step.end?.error, self.replayedFailures.count < Self.keysMax else { continue }
            // Although the code has caught its error, a person must not execute it again without looking.
            if step.start.once == true, step.start.childCall == nil, step.end?.isInterrupted == true {
                self.noteUnknown(step, of: run, below: prefix, in: service)
                continue
            }
            self.replayedFailures.append(Failure(step, error, below: prefix, showsMessage: showsErrors))
        }
    }

    private mutating func add(
        copies: [RunHistory.Step], of run: RunHistory, below prefix: String, in service: AgentService
    )
        async throws
    {
        // The steps before a stall have already matched the new code.
        let matched = run.record.open?.stall?.step.flatMap { run.steps[$0]?.index } ?? 0
        for step in copies {
            let isFree = step.start.copy == .loose ? step.index >= matched : step.start.facts?.isProvisional == true
            if step.start.copy == .optional || isFree {
                try await self.add(step, .ifChanged, below: prefix, in: service)
            }
        }
    }

    private mutating func add(
        resuming step: RunHistory.Step, _ request: RetryRequest, below prefix: String, in service: AgentService
    )
        async throws
    {
        guard let id = step.calledRun, let child = try await self.read(id, isLatest: true, in: service),
            child.status != .completed
        else { return }
        guard !child.hasUndoneEarlierRuns else {
            try await self.add(step, .all, below: prefix, in: service)
            return
        }
        var request = request
        request.from = nil
        try await self.add(child, request, below: prefix + step.start.key + "/", in: service)
    }

    /// Lists a step and the steps of its child. Returns that child, if it can be read.
    @discardableResult
    private mutating func add(
        _ step: RunHistory.Step, _ restart: Restart, below prefix: String, in service: AgentService
    )
        async throws -> RunHistory?
    {
        let key = prefix + step.start.key
        if step.hasWritten, restart != .ifChanged { self.noteWrites(at: key) }
        let restart = restart == .exceptOnce && step.start.once == true ? .ifChanged : restart
        if restart != .ifChanged { self.discard([step], below: prefix) }
        let mayHaveHappened = step.start.mayTakeEffect && step.start.childCall == nil && step.end?.isInterrupted ?? true
        if step.isDiscardable || mayHaveHappened && restart != .ifChanged { self.list(key, restart) }
        guard let id = step.calledRun, let child = try await self.read(id, isLatest: false, in: service)
        else { return nil }
        let undone = UndoneSteps(in: child)
        for inner in child.orderedSteps where inner.start.key != WorkerFrame.body && inner.start.kind != .undo {
            let isFreed = restart == .exceptOnce && undone.contains(inner)
            try await self.add(inner, isFreed ? .all : restart, below: key + "/", in: service)
        }
        return child
    }

    private mutating func discard(_ steps: [RunHistory.Step], below prefix: String) {
        self.discards += steps.filter(\.isDiscardable).map { prefix + $0.start.key }
    }

    private mutating func noteWrites(at key: String) {
        let keys = self.stayingWrites ?? []
        if keys.count < Self.keysMax, !keys.contains(key) { self.stayingWrites = keys + [key] }
    }

    /// For a `once` step whose outcome is unknown. The node learns its input when the function has met it.
    private mutating func noteUnknown(
        _ step: RunHistory.Step, of run: RunHistory, below prefix: String, in service: AgentService
    ) {
        guard self.unsettled.count + self.interrupted.count < Self.keysMax else {
            self.isComplete = false
            return
        }
        guard step.end != nil, step.end?.error != .canceled else {
            self.interrupted.append(prefix + step.start.key)
            return
        }
        let input = Self.showsValues(of: run, to: service) ? run.recordedInput(of: step) : nil
        let reason =
            if step.start.facts?.mayBeUndone == true {
                "its undo may or may not have taken effect; execute it if it was undone, or else give its result"
            } else if step.hasSucceeded {
                "a step inside it was undone, but it must not execute twice"
            } else {
                "it may or may not have taken effect, and must not execute twice"
            }
        self.unsettled.append(
            Unsettled(
                step: prefix + step.start.firstKey, name: step.start.title, input: input.map(EarlierStep.shown),
                reason: reason))
    }

    private mutating func addDoubts(of run: RunHistory, below prefix: String, in service: AgentService) async throws {
        guard let doubts = run.record.stall?.doubts else { return }
        let (table, isShown) = (StepTable(of: run), Self.showsValues(of: run, to: service))
        for doubt in doubts {
            var candidates: [Candidate] = []
            for row in doubt.candidates.compactMap(table.row(withSlot:)).map({ table.rows[$0] }) {
                var candidate = Candidate(
                    step: prefix + row.start.key, state: row.outcome == .completed ? "completed" : "unknown")
                if isShown {
                    (candidate.input, candidate.result) = (row.input, row.step.shownResult.map(EarlierStep.shown))
                    if let id = row.start.earlierChild, let child = try await service.actors.start(ofRun: id),
                        service.permissions.maySee(child.record)
                    {
                        candidate.input = EarlierStep.shown(Secrets.lastRedactor.redact(child.input))
                    }
                }
                candidates.append(candidate)
            }
            self.unsettled.append(
                Unsettled(
                    step: prefix + doubt.start.key, name: doubt.start.title, input: isShown ? doubt.input : nil,
                    reason: doubt.reason, candidates: candidates))
        }
    }

    private static func showsValues(of run: RunHistory, to service: AgentService) -> Bool {
        run.showsValues && service.permissions.concealment(of: run.record) == nil
            && StepAudience(service, reading: run.record) == .operators
    }

    private mutating func list(_ key: String, _ restart: Restart) {
        if self.repeats.count + self.repeatsIfChanged.count >= Self.keysMax {
            self.isComplete = false
        } else if restart == .ifChanged {
            self.repeatsIfChanged.append(key)
        } else {
            self.repeats.append(key)
        }
    }

    private mutating func read(_ id: String, isLatest: Bool, in service: AgentService) async throws -> RunHistory? {
        var child: RunHistory?
        self.childrenRead += 1
        if self.childrenRead <= Self.childrenMax {
            let id = isLatest ? try await service.latest(of: id) : id
            if try await service.record(of: id) != nil { child = try await service.actors.history(of: id) }
        }
        if child == nil || child?.record.lineage?.next != nil { self.isComplete = false }
        return child
    }

    private enum CodingKeys: String, CodingKey {
        case repeats, unsettled, interrupted
        case repeatsIfChanged = "repeats_if_changed"
        case stayingWrites = "staying_writes"
        case replayedFailures = "replayed_failures"
        case failedOnce = "failed_once"
        case isComplete = "complete"
    }
}

extension RetryPreview.Failure {
    fileprivate init(_ step: RunHistory.Step, _ error: AgentError, below prefix: String, showsMessage: Bool) {
        self.init(
            step: prefix + step.start.firstKey, name: step.start.title,
            error: showsMessage ? error.message.clipped(to: AgentLimits.noteLengthMax) : error.code)
    }
}

extension StepStart {
    /// A Swift step has its name as its kind.
    var title: String { self.name ?? self.kind.rawValue }
}
