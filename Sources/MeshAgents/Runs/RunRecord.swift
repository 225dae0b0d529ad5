internal import MeshAPI
internal import MeshCore

/// Everything that starts a run.
struct RunRequest: Codable, Sendable {
    struct LargeInput: Codable, Sendable {
        var blob: Blob
        var fingerprint: String
    }

    var agent: String
    var session: String?
    var input: JSONValue
    var variables: [String: JSONValue]?
    var definition: StoredAgent
    /// The session and the concurrency limit, which admit the run in this order.
    var gates: [Gate]
    /// In milliseconds.
    var timeout: UInt64?
    var retention: UInt64
    var parent: RunParent?
    var budget: Budget?
    /// The `Caller.id` that started the run or its root, and that caller's budget at the time.
    var owner: String?
    var tokensPerDay: Int?
    /// Ids of the nodes to notify of changes.
    var watchers: [String] = []
    /// In place of `input` and `variables`.
    var large: LargeInput?
    /// The caller's W3C trace context.
    var traceparent: String?
    var keyMarker: KeyMarker?

    /// Equal for a request that repeats this one.
    var fingerprint: String {
        self.large?.fingerprint
            ?? String(
                digest(self.session ?? "", self.input.json, JSONValue.object(self.variables ?? [:]).json).prefix(16))
    }
}

/// A `GateActor`, and how many runs it admits at once.
struct Gate: Codable, Hashable, Sendable {
    var path: String
    var capacity: Int

    var actor: ActorPath? { try? ActorPath(self.path) }
}

struct RunParent: Codable, Hashable, Sendable {
    var run: String
    var agent: String
    var step: String
    /// 1 for a child of a run without a parent.
    var depth: Int
    /// The paths of the gates that ancestors hold.
    var gates: [String]
    /// The ancestors that have a budget.
    var budgets: [String]?
}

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
        /// Counts the messages to the attempt actor. Only the latest one may claim an attempt.
        var dispatch = 0
        var claim: Claim?
        /// Attempts and dispatches in a row that recorded nothing.
        var failures = 0
        var isParked = false
        /// From parking until the next claim.
        var wasParked: Bool?
        /// Why the code cannot continue from the journal.
        var stall: String?
        /// The steps that the run actor will end, each with its child's id, or an empty text for a sleep or a question.
        var waits: [String: String] = [:]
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
        /// Dispatches in a row that found no room to wait for a worker.
        var deferrals: Int?
        /// A worker executes the function.
        var needsWorker: Bool?
        /// How the run ends, once it was canceled or has timed out.
        var stop: RunEnd?
        var usage = Usage()
        /// The usage of the run's own steps that it has not yet sent to the ledger.
        var unreported: [UsageRow]?
        /// When the open sleeps and questions began, if the run is traced.
        var waitStarts: [String: UInt64]?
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
    /// The run's place in the index.
    var slot: Int?
    var trace: RunTrace?
    var open: Open?
    /// See `RunRequest`.
    var owner: String?
    var tokensPerDay: Int?
    var keyMarker: KeyMarker?

    /// The id of the child that a step of this run starts.
    func child(at step: String, of run: String) -> String { digest(run, String(self.created), step) }
}
