package import MeshAPI
package import MeshRuns
package import MeshWorkers

/// What a run's record has only while the run is open. `OpenRun+Coding.swift` has its stored format.
package struct OpenRun: Sendable {
    package enum Phase: Sendable {
        /// A retry whose journal is still being copied.
        indirect case held(RunFork)
        /// Until `delayEnd`.
        case delayed
        /// Not every gate has admitted it yet.
        case gated
        /// It needs an attempt, which does not begin before `due`.
        case queued(due: UInt64?, wasParked: Bool)
        case executing(RunRecord.Claim)
        /// It needs no attempt until a wait ends or, if it has stalled, until there is other code to try.
        case parked
    }

    /// How a run ends that was canceled or has timed out. It still passes through phases to get there.
    package indirect enum Ending: Sendable {
        case stopping(RunEnd)
        case undoing(RunEnd)
    }

    package struct Gates: Sendable {
        package enum Absence: String, Codable, Sendable {
            /// The run has given up its slot while it is parked.
            case released
            /// The run could continue, and has asked for a slot again.
            case requested
        }

        package var all: [Gate]
        /// How many have admitted the run.
        package var admitted = 0
        /// How many exchanges the session had when it admitted the run.
        package var history = 0
        /// Nil while it holds its slot in `max_concurrency`, or has never had one.
        package var absence: Absence?
        /// Its agent's limits have changed, so its ancestors may hold gates that it does not know of.
        package var hasChanged: Bool?
        /// The path of the slot that it had under an earlier `concurrency_key`. It keeps that slot, so that the runs that
        /// wait there do not move on before all runs in progress are counted under the new key.
        package var former: String?

        package init(
            all: [Gate], admitted: Int = 0, history: Int = 0, absence: Absence? = nil, hasChanged: Bool? = nil,
            former: String? = nil
        ) {
            self.all = all
            self.admitted = admitted
            self.history = history
            self.absence = absence
            self.hasChanged = hasChanged
            self.former = former
        }

        package var next: Gate? { self.all.dropFirst(self.admitted).first }
        /// That of `max_concurrency`.
        package var limit: Gate? { self.all.last { !$0.isSession && $0.rate == nil } }
    }

    /// It lasts through further attempts, until one of them gets past the journal.
    package struct Stall: Sendable {
        package var reason: String
        /// The step at which the code differs, and when the attempt that found this began.
        package var step: String?
        package var since: UInt64?
        /// The code on which the run has stalled so far, and the code that its next attempt tries.
        package var tried: [WorkerVersion] = []
        package var trial: WorkerVersion?
        /// The details of the stall, if its attempt has reported any.
        @Boxed package var report: RunStall? = nil

        package init(
            reason: String, step: String? = nil, since: UInt64? = nil, tried: [WorkerVersion] = [],
            trial: WorkerVersion? = nil, report: RunStall? = nil
        ) {
            self.reason = reason
            self.step = step
            self.since = since
            self.tried = tried
            self.trial = trial
            self.report = report
        }
    }

    /// The steps that the run actor will end.
    package struct Waits: Sendable {
        package var byKey: [String: RunRecord.Wait] = [:]
        /// When the last of the sleeps ends.
        package var sleepEnd: UInt64?
        /// Those whose child the function has canceled.
        package var canceled: [String] = []
        /// Those whose child waits for a provider.
        package var throttled: [String] = []
        /// The run is a child that has met a paused queue, and has not begun yet.
        package var wasPaused: Bool?
        /// Those that wait for a signal, in order.
        package var receivers: [RunRecord.Receiver] = []
        /// When the sleeps and questions began, if the run is traced.
        package var starts: [String: UInt64]?
    }

    package struct Timeout: Sendable {
        package var limit: UInt64
        package var due: UInt64?
        /// What was left of it when a question opened.
        package var left: UInt64?

        package init(limit: UInt64, due: UInt64? = nil, left: UInt64? = nil) {
            self.limit = limit
            self.due = due
            self.left = left
        }
    }

    package struct Costs: Sendable {
        package var budget: Budget?
        /// Counts against the budget. Unlike `usage`, it includes descendants that have not ended.
        package var spent: Usage?
        package var usage = Usage()
        /// The usage of the run's own steps that it has not yet sent to the ledger.
        package var unreported: [UsageRow]?
        package var isUnpriced: Bool?

        package init(
            budget: Budget? = nil, spent: Usage? = nil, usage: Usage = Usage(), unreported: [UsageRow]? = nil,
            isUnpriced: Bool? = nil
        ) {
            self.budget = budget
            self.spent = spent
            self.usage = usage
            self.unreported = unreported
            self.isUnpriced = isUnpriced
        }
    }

    package var phase = Phase.gated
    package var ending: Ending?
    /// How it ends once an attempt has built its exchange. That attempt executes nothing else.
    @Boxed package var closing: RunEnd? = nil
    /// The runs whose steering messages it has recorded. Never empty.
    package var joined: [String]?
    package var stall: Stall?
    package var gates: Gates
    package var waits = Waits()
    package var timeout: Timeout?
    package var clock: RunClock?
    package var delayEnd: UInt64?
    package var costs = Costs()
    package var watchers: [String]
    /// Counts how often the run has needed an attempt. Only a claim for the latest time is accepted.
    package var dispatch = 0
    /// Attempts in a row that recorded nothing.
    package var failures = 0
    /// Whether the dispatcher of its partition's leader knows the run. A stored run may lack the flag until its next
    /// dispatch, which precedes any attempt; see `AttemptActor`.
    package var isScheduled = false
    package var needsWorker = false
    /// Without a worker of its version, the run waits.
    package var waitsForVersion = false
    /// A completed step must be undone if the run is stopped.
    package var hasUndo = false
    package var unsettled = UnsettledSteps()
    /// Never empty.
    package var providers: ProviderWaits?
    /// The ids of the open questions, with those of descendants. Never empty.
    package var questions: [String]?
    /// Some names of the signals that it has not received.
    package var unreceived: [String]?

    package init(
        phase: Phase = Phase.gated, ending: Ending? = nil, closing: RunEnd? = nil, joined: [String]? = nil,
        stall: Stall? = nil, gates: Gates, waits: Waits = Waits(), timeout: Timeout? = nil, clock: RunClock? = nil,
        delayEnd: UInt64? = nil, costs: Costs = Costs(), watchers: [String], dispatch: Int = 0, failures: Int = 0,
        isScheduled: Bool = false, needsWorker: Bool = false, waitsForVersion: Bool = false, hasUndo: Bool = false,
        unsettled: UnsettledSteps = UnsettledSteps(), providers: ProviderWaits? = nil, questions: [String]? = nil,
        unreceived: [String]? = nil
    ) {
        self.phase = phase
        self.ending = ending
        self.closing = closing
        self.joined = joined
        self.stall = stall
        self.gates = gates
        self.waits = waits
        self.timeout = timeout
        self.clock = clock
        self.delayEnd = delayEnd
        self.costs = costs
        self.watchers = watchers
        self.dispatch = dispatch
        self.failures = failures
        self.isScheduled = isScheduled
        self.needsWorker = needsWorker
        self.waitsForVersion = waitsForVersion
        self.hasUndo = hasUndo
        self.unsettled = unsettled
        self.providers = providers
        self.questions = questions
        self.unreceived = unreceived
    }

    package var claim: RunRecord.Claim? { if case .executing(let claim) = self.phase { claim } else { nil } }
    package var hold: RunFork? { if case .held(let fork) = self.phase { fork } else { nil } }
    package var isParked: Bool { if case .parked = self.phase { true } else { false } }
    package var stop: RunEnd? { if case .stopping(let end) = self.ending { end } else { nil } }
    package var undoing: RunEnd? { if case .undoing(let end) = self.ending { end } else { nil } }

    /// The gate that must admit the run before it can go on.
    package var awaitedGate: Gate? {
        switch self.phase {
        case .gated: self.gates.next
        case .parked: self.gates.absence == .requested ? self.gates.limit : nil
        case .held, .delayed, .queued, .executing: nil
        }
    }

    /// Returns nil unless an attempt is executing.
    @discardableResult
    package mutating func changeClaim<Result>(_ change: (inout RunRecord.Claim) -> Result) -> Result? {
        guard case .executing(var claim) = self.phase else { return nil }
        defer { self.phase = .executing(claim) }
        return change(&claim)
    }
}
