package import MeshAPI
package import MeshRuns

/// The start of a step in a journal. `StepStart+Coding.swift` has its stored format.
package struct StepStart: Boxable, Sendable {
    /// What carries the step out.
    package enum Action: Sendable {
        /// The attempt's node executes it. With `once`, it executes at most once.
        case node(once: Bool)
        indirect case worker(Work)
        indirect case child(Child)
        /// A sleep, a question, a signal or the call of an actor, which the run actor ends.
        case wait
    }

    /// A step that a worker executes.
    package struct Work: Sendable {
        /// The name of the worker's node.
        package var node: String
        package var purpose: StepPurpose?
        /// It executes at most once.
        package var isOnce = false
        /// The worker can undo it.
        package var hasUndo = false
        /// Its chunks are JSON values; see `ChunkText`.
        package var streamsValues = false
        /// The key of the step's first try.
        package var firstTry: String?
        /// Grows in the order in which a worker asks for steps. A short step enters the journal only when it ends.
        package var turn: Int?
        /// A hash of what a concurrent step is given or has captured. A replay of the same run does not compare it.
        package var item: String?

        package init(node: String) { self.node = node }
    }

    /// A step that is another run.
    package struct Child: Sendable {
        /// The child's id. A call that was refused has none, and neither has a retry's copy of a step that has ended.
        package var run: String?
        /// In a retry: the child of the earlier run. Unless the step has ended, that is retried when the step is reached.
        package var earlierRun: String?
        /// The run actor ends the step, so it outlives the attempt that began it.
        package var isAwaited = false
        /// The child is left out of this run's events.
        package var isHidden = false
        /// It is the call of a tool that is marked `once`.
        package var isOnce = false
        /// Not stored: `earlierRun` is the child of an earlier try in this run.
        package var isFurtherTry = false

        package init(run: String? = nil) { self.run = run }
    }

    /// How a replay treats a step that a retry has copied.
    package enum Copy: String, Codable, Sendable {
        case exact
        /// The function need not ask for it, and executes it anew if it differs.
        case optional = "spare"
        /// The function need not ask for it. It is a child that was retried with its parent.
        case resumed
        /// The function need not ask for it, and gets its result even if the arguments differ.
        case loose
    }

    package var key: String
    package var kind: StepKind
    package var name: String?
    package var action: Action
    /// The model's call that it serves.
    package var call: CallLink?
    /// Set by the run actor, in milliseconds since 1970.
    package var at: UInt64 = 0

    // MARK: What a replay compares

    /// A digest of the step's input, to detect code that has diverged.
    package var digest: String?
    /// Not stored: its digest with the id of each earlier run in place of this run's.
    package var earlierDigests: [String] = []
    /// Not stored: the replay has left the recorded order, so any difference in the input stalls it.
    package var needsExactInput = false
    /// Not stored: what the step is given, if the node knows it, for the report of a stall.
    package var input: JSONValue?

    // MARK: Order

    /// Other steps were in progress when it began.
    package var isBeside: Bool?
    /// The function has seen the outcomes before it in the journal's order.
    package var isOrdered: Bool?
    /// The node has taken it on the way to answering a worker's frame, so the worker never asks for it.
    package var isInner: Bool?

    // MARK: Retries

    package var copy: Copy?
    /// What stands for the first try's key in its idempotency key, usually its key in an earlier run.
    package var slot: String?
    /// The node that has executed the step, if a retry has copied it.
    package var ranOn: String?
    /// What a retry matches the step by. A stored step may have none.
    @Boxed package var facts: StepFacts? = nil

    // MARK: What readers see

    /// The arguments of a `client` tool.
    package var arguments: JSONValue?
    /// The `ActorCall.input` of an actor's call, whose end no attempt records.
    package var message: RawJSON?
    /// Its agent has turned recording off.
    package var isUnrecorded: Bool?
    /// The agent's `spec.guardrails`, in the first steps only. They apply to what all steps show.
    package var guardrails: RawJSON?

    /// Without an `action`, a step of the kind `agent` is a child, and the node executes any other.
    package init(
        key: String, kind: StepKind, name: String? = nil, digest: String? = nil, arguments: JSONValue? = nil,
        action: Action? = nil
    ) {
        self.key = key
        self.kind = kind
        self.name = name
        self.digest = digest
        self.arguments = arguments
        self.action = action ?? (kind == .agent ? .child(Child()) : .node(once: false))
    }

    /// Nil unless a worker executes the step. Setting nil changes nothing.
    package var work: Work? {
        get { if case .worker(let work) = self.action { work } else { nil } }
        set { if let newValue { self.action = .worker(newValue) } }
    }

    /// Nil unless the step is another run. Setting nil changes nothing.
    package var childCall: Child? {
        get { if case .child(let child) = self.action { child } else { nil } }
        set { if let newValue { self.action = .child(newValue) } }
    }

    /// Names the step's effect in all tries and retries.
    package var effect: String { self.slot ?? self.of ?? self.key }

    /// A Swift step has its name as its kind, which may be the same.
    package var isActorCall: Bool { self.kind == .actor && self.work == nil }

    /// No worker's function asks for it.
    var isNodes: Bool { self.isInner == true || self.kind.isBesideModel }

    package mutating func markOnce() {
        switch self.action {
        case .node: self.action = .node(once: true)
        case .worker: self.work?.isOnce = true
        case .child: self.childCall?.isOnce = true
        case .wait: break
        }
    }

    /// The run actor has taken the step over.
    package mutating func markWait() {
        if case .child = self.action { self.childCall?.isAwaited = true } else { self.action = .wait }
    }
}

extension StepKey {
    /// The key of a step that records a steering message is this and the id of the steering run.
    package static let steeringPrefix = "steer:"
    /// The key of the step that merges a child's files is the key of the child's step and this.
    package static let mergeSuffix = "/merge"
}
