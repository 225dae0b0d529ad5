public import MeshAPI
public import MeshRuns

/// A call of an agent.
public struct RunStart: Sendable {
    /// What a message does if its session has an open run.
    public enum OnBusy: String, CaseIterable, Sendable {
        case queue
        /// Cancels the earlier runs.
        case interrupt
        case reject
        /// The running turn takes the message before its next call of a model. Otherwise it is like `queue`.
        case steer
    }

    /// A year, which is as far as timers reach.
    package static let delayMax: UInt64 = 365 * 86_400_000

    public var agent: String
    public var input: JSONValue
    /// For templates.
    public var variables: [String: JSONValue]
    public var session: String?
    /// The same caller, agent and key give the same run, for as long as that run is kept.
    public var idempotencyKey: String?
    /// Replaces the key for a protocol that must find the run without knowing its agent: 32 hexadecimal digits.
    package var id: String?
    /// `Lineage.identity`, for a start that a restored mesh repeats by itself.
    package var identity: String?
    /// A compiled `kind: Agent` for this run alone, in place of the applied definition.
    package var spec: String?
    /// Takes the place of the applied definition, and makes the run a `Trial`.
    @Boxed package var draft: Draft? = nil
    /// Already checked. It replaces what the other fields would give, except the files.
    @Boxed package var prepared: RunRequest?
    /// For the models of this run, but not of its children. Only this node's memory has it.
    public var providerKey: ProviderKey?
    public var budget: Budget?
    /// See `RunRecord.actor`.
    @Boxed package var actor: String? = nil
    @Boxed package var callbacks: RunCallbacks? = nil
    @Boxed package var turnCaller: TurnCaller? = nil
    /// See `RunTags.payer`.
    package var payer: Payer?
    /// See `RunTags.starter`.
    package var starter: String?
    /// Its sender may not try again, so the start is not refused: a used-up daily budget leaves a failed run to retry,
    /// and the run waits behind a question of its session.
    package var isNeverResent = false
    /// Checked and encrypted. They are stored in the turn that starts the run.
    package var webhooks: [RunWebhook]?
    /// With their bytes. The earlier ones belong to messages that the caller supplies.
    public var files: [ChatFile] = []
    package var earlierFiles: [ChatFile] = []
    public var labels: [String: String] = [:]
    /// Among runs that wait, the highest goes first.
    public var priority = 0
    /// Milliseconds before the run joins its first queue.
    package var delay: UInt64?
    /// The end user that the caller acts for.
    public var user: String?
    public var onBusy = OnBusy.queue
    /// The base with which a new workspace begins, in place of the default one.
    package var base: String?
    /// All runs of its session have such variables and such a base, so these do not keep it from steering.
    package var sharesSessionsSettings = false
    /// The client waits, and retries by itself, so the run does not wait for a model's provider.
    package var failsFast = false
    /// The caller is a model or a chat client that is told if the answer was cut off, so that is no error.
    package var acceptsPartial = false
    /// The caller has asked that nothing is kept. No search finds the run, and it expires early.
    package var isUnstored = false

    public init(
        agent: String, input: JSONValue, variables: [String: JSONValue] = [:], session: String? = nil,
        idempotencyKey: String? = nil
    ) {
        self.agent = agent
        self.input = input
        self.variables = variables
        self.session = session
        self.idempotencyKey = idempotencyKey
    }
}
