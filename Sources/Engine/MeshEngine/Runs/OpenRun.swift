package import MeshAPI
package import MeshRuns
internal import MeshWorkers

/// What a run's record has only while the run is open. `OpenRun+Coding.swift` has its stored format.
package struct OpenRun: Sendable {
    enum Phase: Sendable {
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
        enum Absence: String, Codable, Sendable {
            /// The run has given up its slot while it is parked.
            case released
            /// The run could continue, and has asked for a slot again.
            case requested
        }

        var all: [Gate]
        /// How many have admitted the run.
        package var admitted = 0
        /// How many exchanges the session had when it admitted the run.
        package var history = 0
        /// Nil while it holds its slot in `max_concurrency`, or has never had one.
        var absence: Absence?
        /// Its agent's limits have changed, so its ancestors may hold gates that it does not know of.
        var hasChanged: Bool?
        /// The path of the slot that it had under an earlier `concurrency_key`. It keeps that slot, so that the runs that
        /// wait there do not move on before all runs in progress are counted under the new key.
        var former: String?

        var next: Gate? { self.all.dropFirst(self.admitted).first }
        /// That of `max_concurrency`.
        var limit: Gate? { self.all.last { !$0.isSession && $0.rate == nil } }
    }

    /// It lasts through further attempts, until one of them gets past the journal.
    package struct Stall: Sendable {
        var reason: String
        /// The step at which the code differs, and when the attempt that found this began.
        package var step: String?
        var since: UInt64?
        /// The code on which the run has stalled so far, and the code that its next attempt tries.
        var tried: [WorkerVersion] = []
        var trial: WorkerVersion?
        /// The details of the stall, if its attempt has reported any.
        @Boxed var report: RunStall? = nil
    }

    /// The steps that the run actor will end.
    package struct Waits: Sendable {
        package var byKey: [String: RunRecord.Wait] = [:]
        /// When the last of the sleeps ends.
        var sleepEnd: UInt64?
        /// Those whose child the function has canceled.
        var canceled: [String] = []
        /// Those whose child waits for a provider.
        var throttled: [String] = []
        /// The run is a child that has met a paused queue, and has not begun yet.
        var wasPaused: Bool?
        /// Those that wait for a signal, in order.
        var receivers: [RunRecord.Receiver] = []
        /// When the sleeps and questions began, if the run is traced.
        var starts: [String: UInt64]?
    }

    package struct Timeout: Sendable {
        package var limit: UInt64
        var due: UInt64?
        /// What was left of it when a question opened.
        var left: UInt64?
    }

    package struct Costs: Sendable {
        package var budget: Budget?
        /// Counts against the budget. Unlike `usage`, it includes descendants that have not ended.
        package var spent: Usage?
        var usage = Usage()
        /// The usage of the run's own steps that it has not yet sent to the ledger.
        var unreported: [UsageRow]?
        var isUnpriced: Bool?
    }

    var phase = Phase.gated
    package var ending: Ending?
    /// How it ends once an attempt has built its exchange. That attempt executes nothing else.
    @Boxed var closing: RunEnd? = nil
    /// The runs whose steering messages it has recorded. Never empty.
    var joined: [String]?
    package var stall: Stall?
    package var gates: Gates
    package var waits = Waits()
    package var timeout: Timeout?
    var clock: RunClock?
    var delayEnd: UInt64?
    package var costs = Costs()
    package var watchers: [String]
    /// Counts how often the run has needed an attempt. Only a claim for the latest time is accepted.
    var dispatch = 0
    /// Attempts in a row that recorded nothing.
    var failures = 0
    /// Whether the dispatcher of its partition's leader knows the run. A stored run may lack the flag until its next
    /// dispatch, which precedes any attempt; see `AttemptActor`.
    var isScheduled = false
    package var needsWorker = false
    /// Without a worker of its version, the run waits.
    var waitsForVersion = false
    /// A completed step must be undone if the run is stopped.
    package var hasUndo = false
    var unsettled = UnsettledSteps()
    /// Never empty.
    package var providers: ProviderWaits?
    /// The ids of the open questions, with those of descendants. Never empty.
    package var questions: [String]?
    /// Some names of the signals that it has not received.
    var unreceived: [String]?

    package var claim: RunRecord.Claim? { if case .executing(let claim) = self.phase { claim } else { nil } }
    var hold: RunFork? { if case .held(let fork) = self.phase { fork } else { nil } }
    var isParked: Bool { if case .parked = self.phase { true } else { false } }
    var stop: RunEnd? { if case .stopping(let end) = self.ending { end } else { nil } }
    package var undoing: RunEnd? { if case .undoing(let end) = self.ending { end } else { nil } }

    /// The gate that must admit the run before it can go on.
    var awaitedGate: Gate? {
        switch self.phase {
        case .gated: self.gates.next
        case .parked: self.gates.absence == .requested ? self.gates.limit : nil
        case .held, .delayed, .queued, .executing: nil
        }
    }

    /// Returns nil unless an attempt is executing.
    @discardableResult
    mutating func changeClaim<Result>(_ change: (inout RunRecord.Claim) -> Result) -> Result? {
        guard case .executing(var claim) = self.phase else { return nil }
        defer { self.phase = .executing(claim) }
        return change(&claim)
    }
}
