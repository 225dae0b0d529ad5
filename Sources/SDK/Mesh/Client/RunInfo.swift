public import MeshAPI
public import MeshRuns

/// The state of a run on a mesh at one moment.
public struct RunInfo: Sendable {
    /// Something that may have gone wrong in a run.
    public struct Warning: Codable, Hashable, Sendable {
        /// The key of the step that it is about.
        public let step: String?
        /// What has happened, for people.
        public let message: String
    }

    /// The run's id.
    public let id: String
    /// The name of its agent.
    public let agent: String
    /// A stalled run is `running`.
    public let status: RunStatus
    /// The session that it belongs to.
    public let session: String?
    /// The version of the code that it runs on: the worker's given version, or else a digest of its source.
    public let version: String?
    /// Its labels.
    public let labels: [String: String]
    /// Waiting runs with a higher priority start first.
    public let priority: Int
    /// The end user on whose behalf it was started.
    public let user: String?
    /// Why it cannot go on with the attached code.
    public let stalled: RunStall?
    /// What an open run waits for, in words.
    public let waitingFor: String?
    /// Whether it is undoing its steps after a cancel or a timeout.
    public let isUndoing: Bool
    /// The run that it is a retry or a fork of.
    public let forkedFrom: String?
    /// The run that retries it.
    public let retriedAs: String?
    /// The turn that has taken its message with `OnBusy.steer`. Only that run has chunks and usage.
    public let joined: String?
    /// The run that it took over from with `continueAsNew`.
    public let continuedFrom: String?
    /// The run that took over from it with `continueAsNew`.
    public let continuedAs: String?
    /// The latest of the runs that continue one another. Only the first of them has it.
    public let latest: String?
    /// What may have gone wrong without stopping it.
    public let warnings: [Warning]
    /// How many signals of each name the run never received, once it has ended.
    public let unreceivedSignals: [String: Int]
    /// Why it failed.
    public let error: AgentError?
    /// When it was started, in RFC 3339.
    public let created: String
    /// When it ended, in RFC 3339.
    public let ended: String?
    /// All that the node has sent, such as `input`, `output`, `usage`, `progress`, `children` and `steps`.
    public let json: JSONValue

    init(_ run: ExactJSON) throws(AgentError) {
        guard let id = run["id"]?.string, let status = run["status"]?.string.flatMap(RunStatus.init) else {
            throw AgentError(.invalidResponse, "the node's response has no run")
        }
        self.id = id
        self.status = status
        self.agent = run["agent"]?.string ?? ""
        self.session = run["session"]?.string
        self.version = run["version"]?.string
        self.user = run["user"]?.string
        self.labels = run["labels"]?.object?.dictionary.mapValues(\.text) ?? [:]
        self.priority = run["priority"]?.integer ?? 0
        self.stalled = try convert(run["stalled"] ?? .null, code: .invalidResponse, as: "the run's stall")
        self.waitingFor = run["waiting_for"]?.string
        self.isUndoing = run["undoing"]?.bool ?? false
        self.forkedFrom = run["forked_from"]?.string
        self.retriedAs = run["retried_as"]?.string
        self.continuedFrom = run["continued_from"]?.string
        self.continuedAs = run["continued_as"]?.string
        self.error = run["error"].flatMap { $0.object == nil ? nil : AgentError(json: $0) }
        self.created = run["created"]?.string ?? ""
        self.ended = run["ended"]?.string
        self.latest = run["latest"]?.string
        self.joined = run["joined"]?.string
        self.warnings = try convert(
            run["warnings"] ?? ExactJSON.array([]), code: .invalidResponse, as: "the run's warnings")
        self.unreceivedSignals = run["unreceived_signals"]?.object?.dictionary.compactMapValues(\.integer) ?? [:]
        self.json = JSONValue(run)
    }
}

/// How a run's journal differs from the code that replays it.
public struct RunStall: Codable, Hashable, Sendable {
    /// The key of the step that differs, if it is a step.
    public let step: String?
    /// What differs, for people.
    public let reason: String
    /// The file and line of the code, if its worker reports them.
    public let location: String?
    /// The step's recorded input as JSON text, cut to the part that differs. Nil if it is unknown or not for this caller.
    public let recorded: String?
    /// The input that the code has now, likewise.
    public let asked: String?
    /// The likely cause if the code has not changed, or how to settle a step.
    public let hint: String?
    /// The keys of the steps that need a ``Settlement`` in the next retry. Nil for other stalls.
    public let unsettled: [String]?
}

/// A part of a list of runs, newest first.
public struct RunPage: Sendable {
    /// The runs. There may be none although more follow.
    public let runs: [RunInfo]
    /// The `after` of the next page; nil on the last.
    public let next: String?
}
