package import MeshAPI
package import MeshCore
package import MeshRuns
package import MeshStore
package import MeshWorkers
package import MeshWorkspaces

/// Everything that starts a run. It waits in mailboxes, so it is a stored format, like `JournalEntry`.
package struct RunRequest: Codable, Sendable {
    /// A double always keeps so many digits.
    private static let doubleDigits = 15

    package struct LargeInput: Codable, Sendable {
        package var blob: Blob
        package var fingerprint: String

        package init(blob: Blob, fingerprint: String) {
            self.blob = blob
            self.fingerprint = fingerprint
        }

        private enum CodingKeys: String, CodingKey { case blob, fingerprint }
    }

    package var agent: String
    package var session: String?
    package var input: RawJSON
    /// An object.
    package var variables: RawJSON?
    package var definition: StoredAgent
    /// The session, the concurrency limit and the rate, which admit the run in this order.
    package var gates: [Gate] = []
    /// In milliseconds: the call's timeout, which includes time in queues, the agent's, and `RunStart.delay`.
    package var timeout: UInt64?
    package var ownTimeout: UInt64?
    package var delay: UInt64?
    package var retention: UInt64
    @Boxed package var parent: RunParent? = nil
    /// See `RunRecord`.
    package var actor: String?
    @Boxed package var callbacks: RunCallbacks? = nil
    @Boxed package var budget: Budget? = nil
    /// The `Caller.id` that started the run or its root, and that caller's budget at the time.
    package var owner: String?
    package var tokensPerDay: Int?
    /// Ids of the nodes to notify of changes.
    package var watchers: [String] = []
    /// In place of `input` and `variables`.
    @Boxed package var large: LargeInput? = nil
    /// The caller's W3C trace context.
    package var traceparent: String?
    package var webhooks: [RunWebhook]?
    @Boxed package var keyMarker: KeyMarker? = nil
    /// The first attempt, if the sender has a place for it.
    @Boxed package var claim: RunRecord.Claim? = nil
    /// When the run was created, if that attempt begins before the run actor has answered.
    package var created: UInt64?
    /// Another run has started it without becoming its parent.
    package var isDetached: Bool?
    @Boxed package var attachments: Attachments? = nil
    /// The sender computes the fingerprint, so that the run actor need not parse the input.
    package var inputDigest: String?
    /// A digest of the numbers that the fingerprint may have rounded. Nil if there are none.
    package private(set) var digitsDigest: String?
    @Boxed package var tags: RunTags? = nil
    /// The version of the contract that has accepted the input.
    @Boxed package var code: WorkerVersion? = nil
    package var waitsForVersion: Bool?
    /// See `RunRecord`.
    package var inheritsCode: Bool?
    /// The parent's `hasChildList`. Only a node of 0.7.0 reads it, until that node has learned the mesh's version.
    package var hasChildList: Bool?
    @Boxed package var lineage: Lineage? = nil
    package var undo: UndoMode?
    @Boxed package var fork: RunFork? = nil
    /// The usage of the runs that it continues: for their parent, and against their budget.
    @Boxed package var usage: Usage? = nil
    @Boxed package var spent: Usage? = nil
    package var begun: StepCount?
    /// The files of the parent that it shares them with, or those that the run which it retries has begun with.
    @Boxed package var workspace: Snapshot? = nil

    private enum CodingKeys: String, CodingKey {
        case agent, session, input, variables, definition, gates, timeout, retention, parent, budget, owner
        case ownTimeout, delay, hasChildList, webhooks, workspace, begun, actor, callbacks
        case tokensPerDay, watchers, large, traceparent, keyMarker, claim, created, isDetached, inputDigest
        case attachments, digitsDigest, tags, code, waitsForVersion, lineage, undo, fork, usage, spent, inheritsCode
    }

    package init(
        agent: String, session: String? = nil, input: JSONValue, variables: [String: JSONValue],
        definition: StoredAgent, retention: Duration
    ) {
        self.agent = agent
        self.session = session
        self.definition = definition
        self.input = RawJSON(input)
        self.variables = variables.isEmpty ? nil : RawJSON(.object(variables))
        self.retention = retention.wholeMilliseconds
        self.inputDigest = Self.fingerprint(session, input, .object(variables))
        let numbers = Self.longNumbers(in: [input, .object(variables)])
        self.digitsDigest = numbers.isEmpty ? nil : String(digest(numbers.joined(separator: " ")).prefix(16))
    }

    package var needsWorker: Bool { self.definition.kind == StoredAgent.functionKind }

    /// Equal for a request that repeats this one.
    package var fingerprint: String {
        self.inputDigest ?? self.large?.fingerprint
            ?? Self.fingerprint(self.session, self.input.value, self.variables?.value ?? [:])
    }

    /// Those with more digits than a double always keeps, in the order of their sorted keys.
    private static func longNumbers(in value: JSONValue) -> [String] {
        switch value {
        case .numeral(let number) where number.text.utf8.count > Self.doubleDigits: [number.text]
        case .array(let elements): elements.flatMap(Self.longNumbers)
        case .object(let members):
            members.map { ($0.key, Self.longNumbers(in: $0.value)) }.filter { !$0.1.isEmpty }.sorted { $0.0 < $1.0 }
                .flatMap(\.1)
        default: []
        }
    }

    private static func fingerprint(_ session: String?, _ input: JSONValue, _ variables: JSONValue) -> String {
        String(digest(session ?? "", input.canonical, variables.canonical).prefix(16))
    }
}

/// A `GateActor`, and how many runs it admits at once.
package struct Gate: Codable, Hashable, Sendable {
    package var path: String
    package var capacity: Int
    /// The run keeps its place in this limit however long it waits.
    package var isKept: Bool?
    /// The run fails instead of waiting for this session.
    package var rejects: Bool?
    /// The run that holds this session may take this run's message.
    package var steers: Bool?
    /// What a limit counts separately. The path gets a segment for the run's value when the run enters.
    package var key: ConcurrencyKey?
    /// The run leaves such a gate when it begins.
    package var rate: RunRate?

    package init(
        path: String, capacity: Int, isKept: Bool? = nil, rejects: Bool? = nil, steers: Bool? = nil,
        key: ConcurrencyKey? = nil, rate: RunRate? = nil
    ) {
        self.path = path
        self.capacity = capacity
        self.isKept = isKept
        self.rejects = rejects
        self.steers = steers
        self.key = key
        self.rate = rate
    }

    private enum CodingKeys: String, CodingKey { case path, capacity, isKept, rejects, steers, key, rate }

    package var actor: ActorPath? { try? ActorPath(self.path) }
    package var isSession: Bool { self.actor?.segments.dropFirst().first == SystemPath.session.rawValue[...] }

    /// What a run waits for here, in words.
    package var awaited: String {
        if self.isSession { return "an earlier run of its session" }
        if let rate = self.rate { return "its turn at the rate of \(rate.rawValue)" }
        return "one of the \(self.capacity) slots of max_concurrency"
            + (self.key.map { " for its \($0.rawValue)" } ?? "")
    }

    package func keyed(tags: RunTags?, session: String?, owner: String?) -> Gate {
        var gate = self
        if let key = self.key { gate.path += "/" + key.segment(tags: tags, session: session, owner: owner) }
        return gate
    }
}

package struct RunParent: Codable, Hashable, Sendable {
    package var run: String
    package var agent: String
    package var step: String
    /// 1 for a child of a run without a parent.
    package var depth: Int
    /// The paths of the gates that ancestors hold.
    package var gates: [String]
    /// The ancestors that have a budget.
    package var budgets: [String]?
    /// Nobody has chosen the call's timeout, so waits for the agent's limits and for providers do not count against it.
    package var hasDefaultTimeout: Bool?
    /// An ancestor's clock must stand still while the run waits for a provider.
    package var isTimed: Bool?
    package var sharesWorkspace: Bool?
    /// The ancestors whose budgets limit steps or descendants.
    package var counters: [String]?
    /// The starts of the ids of the ancestors above `run`.
    var above: [String]?
    /// The parent undoes its children, so all runs of the call are undone together.
    package var undoesChildren: Bool?

    package init(run: String, agent: String, step: String, depth: Int, gates: [String], budgets: [String]? = nil) {
        self.run = run
        self.agent = agent
        self.step = step
        self.depth = depth
        self.gates = gates
        self.budgets = budgets
    }

    private enum CodingKeys: String, CodingKey {
        case run, agent, step, depth, gates, budgets, hasDefaultTimeout, isTimed, sharesWorkspace, counters, above
        case undoesChildren
    }

    package static func mark(ofAncestor run: String) -> String { String(run.prefix(12)) }

    /// Takes over what a child must know of the runs above it, from its parent's `parent` and budget.
    package mutating func descend(from parent: RunParent?, budget: Budget?) {
        let counters = (parent?.counters ?? []) + (budget?.counts == true ? [self.run] : [])
        self.counters = counters.isEmpty ? nil : counters
        self.above = parent.map { ($0.above ?? []) + [Self.mark(ofAncestor: $0.run)] }
    }
}

extension Gate {
    /// Equal for equal limits, and nil for none.
    package static func signature(of gates: [Gate]) -> String? {
        let parts = gates.filter { !$0.isSession }.map {
            $0.rate?.rawValue ?? "\($0.capacity) \($0.key?.rawValue ?? "")\($0.isKept == true ? "!" : "")"
        }
        return parts.isEmpty ? nil : parts.joined(separator: ",")
    }
}
