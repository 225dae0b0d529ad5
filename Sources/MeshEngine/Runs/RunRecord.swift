internal import MeshAPI
internal import MeshWorkers

/// A run actor's state apart from its journal. This is a stored format, like `JournalEntry`.
struct RunRecord: Codable, Sendable {
    /// What exists only while the run is open.
    struct Open: Codable, Sendable {
        var gates: [Gate]
        /// How many of the gates have admitted the run.
        var admitted = 0
        /// How many exchanges the session had when it admitted the run.
        var history = 0
        var timeout: UInt64?
        var watchers: [String]
        /// Counts how often the run has needed an attempt. Only a claim for the latest time is accepted.
        var dispatch = 0
        /// The dispatcher of its partition's leader finds its attempts; see `RunWork`.
        var isScheduled: Bool?
        /// The next attempt does not begin before this time.
        var due: UInt64?
        var claim: Claim?
        /// Attempts in a row that recorded nothing.
        var failures = 0
        var isParked = false
        /// From parking until the next claim.
        var wasParked: Bool?
        /// Why the code cannot continue from the journal.
        var stall: String?
        /// The step at which it differs, and when the attempt that found this began.
        var stallStep: String?
        var stallTried: UInt64?
        /// The code on which it has stalled so far, and the code that its next attempt tries.
        var tried: [WorkerVersion]?
        var trial: WorkerVersion?
        /// Some names of the signals that it has not received.
        var unreceived: [String]?
        /// Without a worker of its version, the run waits.
        var waitsForVersion: Bool?
        /// The steps that wait for a signal, in order. Never empty.
        var receivers: [Receiver]?
        /// A completed step must be undone if the run is stopped.
        var hasUndo: Bool?
        /// How the run ends once its steps are undone.
        var undoing: RunEnd?
        /// Of a retry whose journal is still being copied.
        var hold: RunFork?
        /// The steps that the run actor will end, by their keys.
        var waits: [String: Wait] = [:]
        /// When the last of the open sleeps ends.
        var sleepEnd: UInt64?
        /// Nil while it holds its place in `max_concurrency`, or has never had one.
        var place: LimitPlace?
        /// The steps whose child the function has canceled.
        var canceledWaits: [String]?
        /// The ids of the open questions, with those of descendants. Never empty.
        var questions: [String]?
        /// When the timeout is due, and how much of it was left when a question opened.
        var timeoutDue: UInt64?
        var timeoutLeft: UInt64?
        var budget: Budget?
        /// Against the budget. Unlike `usage`, it includes descendants that have not ended.
        var spent: Usage?
        /// A worker executes the function.
        var needsWorker: Bool?
        /// How the run ends, once it was canceled or has timed out.
        var stop: RunEnd?
        var usage = Usage()
        /// The usage of the run's own steps that it has not yet sent to the ledger.
        var unreported: [UsageRow]?
        /// When the open sleeps and questions began, if the run is traced.
        var waitStarts: [String: UInt64]?

        private enum CodingKeys: String, CodingKey {
            case gates, admitted, history, timeout, watchers, dispatch, isScheduled, due, claim, failures, isParked
            case wasParked, stall, waits, sleepEnd, place, canceledWaits, questions, timeoutDue, timeoutLeft, budget
            case spent, needsWorker, stop, usage, unreported, waitStarts, stallStep, stallTried, trial
            case waitsForVersion, receivers, hasUndo, undoing, hold, tried, unreceived
        }

        /// The gate that must admit the run before it can go on.
        var awaitedGate: Gate? {
            guard self.admitted == self.gates.count else { return self.gates[self.admitted] }
            return self.place == .requested && self.isParked ? self.gates.last : nil
        }
    }

    /// What ends a step that outlives its attempt. It is stored as the child's id, or as an empty text.
    enum Wait: Codable, Equatable, Sendable {
        case child(String)
        /// A sleep, a question or a signal.
        case timer

        var child: String? { if case .child(let id) = self { id } else { nil } }

        init(from decoder: any Decoder) throws {
            let id = try decoder.singleValueContainer().decode(String.self)
            self = id.isEmpty ? .timer : .child(id)
        }

        func encode(to encoder: any Encoder) throws {
            var container = encoder.singleValueContainer()
            try container.encode(self.child ?? "")
        }
    }

    struct Receiver: Codable, Sendable {
        var key: String
        var name: String

        private enum CodingKeys: String, CodingKey { case key, name }
    }

    enum LimitPlace: String, Codable, Sendable {
        /// The run has given it up while it is parked.
        case released
        /// The run could continue, and has asked for it again.
        case requested
    }

    /// The attempt that may record steps.
    struct Claim: Codable, Sendable {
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
        /// Of its worker.
        var code: WorkerVersion?
        var at: UInt64?
        /// Its node is stopping, so it does not count as a failure.
        var isExcused: Bool?

        private enum CodingKeys: String, CodingKey {
            case token, host, node, steps, begunBelow, begun, leaseEnd, code, at, isExcused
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

    var agent: String
    var session: String?
    var parent: RunParent?
    var fingerprint: String
    var created: UInt64
    var retention: UInt64
    var status = RunStatus.pending
    var attempts = 0
    var journal = SegmentedLog()
    /// The run's place in `RunIndex`, or in the old index.
    var order: String?
    var slot: Int?
    var trace: RunTrace?
    @Boxed var open: Open?
    /// See `RunRequest`.
    var owner: String?
    var tokensPerDay: Int?
    var keyMarker: KeyMarker?
    var attachments: Attachments?
    var digitsDigest: String?
    var tags: RunTags?
    var isDetached: Bool?
    /// Of the worker that has last recorded a step, or else of the contract that accepted the run.
    var code: WorkerVersion?
    /// Of the worker that recorded the copied steps, until the run records one of its own.
    var copiedCode: WorkerVersion?
    var lineage: Lineage?
    /// Of a run that has ended, for its retry.
    var budget: Budget?
    var timeout: UInt64?
    /// When its status last changed. Nil for a run of the old index.
    var changed: UInt64?
    /// The number of its session's exchanges that it sees, once it has ended or if it is a retry.
    var history: Int?
    /// A fork that adds nothing to its session, which has the earlier run's answer.
    var isAside: Bool?

    private enum CodingKeys: String, CodingKey {
        case agent, session, parent, fingerprint, created, retention, status, attempts, journal, order, slot, trace
        case open, owner, tokensPerDay, keyMarker, attachments, digitsDigest, tags, isDetached, code, copiedCode
        case lineage, budget, timeout, changed, history, isAside
    }

    /// The code that a replay is compared with.
    var writer: WorkerVersion? { self.copiedCode ?? self.code }

    /// The id of the child that a step of this run starts, unless the attempt chooses one in the run's partition.
    func child(at step: String, of run: String) -> String { digest(run, String(self.created), step) }
}
