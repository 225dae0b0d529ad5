package import MeshCore

/// What a caller says about a run besides its input. Children inherit it. A stored format, like `JournalEntry`.
package struct RunTags: Codable, Equatable, Sendable {
    /// The longest retention of a run that `isUnstored`, in milliseconds.
    fileprivate static let unstoredRetentionMax: UInt64 = 86_400_000
    private static let labelsMax = 16
    private static let textBytesMax = 256
    private static let priorities = -1_000...1_000

    package var labels: [String: String]?
    package var priority: Int?
    package var user: String?
    /// `Caller.userTokensPerDay` when the run started.
    package var userTokensPerDay: Int?
    /// Who pays beside the owner: the caller that has applied the run's schedule, or has retried another's run.
    package var payer: Payer?
    /// The id of the first payer, once a retry has replaced it.
    package var firstPayer: String?
    /// The credential of the admin that has started the run for its owner.
    package var starter: String?
    /// The namespace whose callers may see the run: its caller's, or else its agent's.
    package var namespace: String?
    /// The namespace that limits what the run calls. Nil if neither its caller nor its code is a team's.
    package var reach: String?
    package var evaluation: Evaluation?
    /// Its model calls do not wait for their provider.
    package var failsFast: Bool?
    /// It retries a request that kept failing while others succeeded, so HTTP 500 is not taken for an outage.
    package var isSuspect: Bool?
    /// Its own agent's guardrails remove text from its answer. Children do not inherit this.
    package var isGuarded: Bool?
    /// The agents of such runs above it.
    package var guardedBy: [String]?
    /// Nil unless a browser's token has started the run, or has started or answered one above it.
    package var uninvited: UninvitedNames?
    /// The sessions of the runs above it.
    package var callers: [SessionTrace]?
    /// `RunStart.base`. Children do not inherit this.
    package var base: String?
    /// The actor that has started the run or its root. The owner is then a worker's key, which stands for no caller.
    package var actor: String?
    /// The client whose message that actor's turn had. It may read the run.
    package var turnCaller: TurnCaller?
    /// `RunStart.acceptsPartial`. Children do not inherit this.
    package var acceptsPartial: Bool?
    /// `RunStart.isUnstored`.
    package var isUnstored: Bool?
    /// The templates of its flow keep the order of a written mapping. Children do not inherit this.
    package var keepsOrder: Bool?

    package init(
        labels: [String: String]? = nil, priority: Int? = nil, user: String? = nil, userTokensPerDay: Int? = nil,
        payer: Payer? = nil, firstPayer: String? = nil, starter: String? = nil, namespace: String? = nil,
        reach: String? = nil, evaluation: Evaluation? = nil, failsFast: Bool? = nil, isSuspect: Bool? = nil,
        isGuarded: Bool? = nil, guardedBy: [String]? = nil, uninvited: UninvitedNames? = nil,
        callers: [SessionTrace]? = nil, base: String? = nil
    ) {
        self.labels = labels
        self.priority = priority
        self.user = user
        self.userTokensPerDay = userTokensPerDay
        self.payer = payer
        self.firstPayer = firstPayer
        self.starter = starter
        self.namespace = namespace
        self.reach = reach
        self.evaluation = evaluation
        self.failsFast = failsFast
        self.isSuspect = isSuspect
        self.isGuarded = isGuarded
        self.guardedBy = guardedBy
        self.uninvited = uninvited
        self.callers = callers
        self.base = base
    }

    private enum CodingKeys: String, CodingKey {
        case labels, priority, user, userTokensPerDay, payer, firstPayer, namespace, reach, evaluation, failsFast,
            isSuspect,
            isGuarded, guardedBy, uninvited, callers
        case base, starter, actor, acceptsPartial, isUnstored, keepsOrder, turnCaller
    }

    /// Nil if the call has none.
    package static func of(_ start: RunStart) throws(MeshError) -> RunTags? {
        try Self.check(start.labels)
        guard Self.priorities.contains(start.priority) else {
            throw MeshError(.invalidArgument, "'priority' is a whole number from -1000 to 1000")
        }
        guard 1...Self.textBytesMax ~= start.user?.utf8.count ?? 1 else {
            throw MeshError(.invalidArgument, "'user' has 1 to \(Self.textBytesMax) bytes")
        }
        var labels = start.labels
        if start.draft != nil {
            labels[Trial.label] = Trial.draft
        } else if labels[Trial.label] == Trial.draft {
            throw MeshError(
                .invalidArgument, "the label \(Trial.label)=\(Trial.draft) marks the runs of drafts",
                hint: "give it another value")
        }
        let tags = RunTags(
            labels: labels.isEmpty ? nil : labels, priority: start.priority == 0 ? nil : start.priority,
            user: start.user, base: start.base)
        return tags == RunTags() ? nil : tags
    }

    package static func check(_ labels: [String: String]) throws(MeshError) {
        guard labels.count <= Self.labelsMax else {
            throw MeshError(.invalidArgument, "a run has at most \(Self.labelsMax) labels, not \(labels.count)")
        }
        for (name, value) in labels.sorted(by: { $0.key < $1.key }) {
            guard 1...63 ~= name.utf8.count,
                name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "_.-/".contains($0)) })
            else {
                throw MeshError(
                    .invalidArgument, "'\(name.prefix(64))' is not a valid name for a label",
                    hint: "use 1 to 63 letters, digits and '_.-/'")
            }
            guard value.utf8.count <= Self.textBytesMax else {
                throw MeshError(.invalidArgument, "the label '\(name)' has more than \(Self.textBytesMax) bytes")
            }
        }
    }
}

extension RunRequest {
    package mutating func failFast() {
        self.tags = self.tags ?? RunTags()
        self.tags?.failsFast = true
    }

    /// A retry or an undo must compute the same inputs as the run whose steps it keeps.
    package mutating func keepOrder(of record: RunRecord) {
        if record.tags?.keepsOrder == true { self.tags = self.tags ?? RunTags() }
        self.tags?.keepsOrder = record.tags?.keepsOrder
    }

    package mutating func limitRetentionIfUnstored() {
        if self.tags?.isUnstored == true { self.retention = min(self.retention, RunTags.unstoredRetentionMax) }
    }
}
