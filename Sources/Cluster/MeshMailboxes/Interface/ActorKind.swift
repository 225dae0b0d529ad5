public import MeshCore

/// What a lead must know of the kind of an actor to run its turns.
public struct ActorKind: Hashable, Sendable {
    /// Its turns are short, do not wait and touch nothing outside of the mesh, so they run where the leader runs, and before
    /// their message is committed.
    public var isInline: Bool
    /// Messages waiting; past it a sender gets `overloaded`.
    public var mailboxLimit: Int
    /// A host that has said nothing of a turn for so long loses the activation. It may be `noTurnLimit`.
    public var turnLimit: Duration
    public var retry: RetryPolicy
    /// It takes more than the leader's word to begin an activation: a place is asked for.
    public var isPlaced: Bool
    /// Its activations run on whichever node has what they need, and go on there when the leader changes.
    public var isMobile: Bool
    /// Two kinds with different revisions differ in something that a running activation must not mix.
    public var revision: UInt64
    /// An activation without messages ends after this time; nil means `LeadLimits.idleAfter`.
    public var idleAfter: Duration?
    /// Nil for programs, which share the node's limit on processes.
    public var pool: ActivationPool?
    /// The node's own code sends its messages and handles their loss, so it gets neither dead letters for unheard
    /// errors nor long replies under keys.
    public var isSystem = false
    /// Its record has a `LastChange`.
    public var keepsLastChange = false
    /// Nil for an actor without methods.
    public var methods: MethodSet?

    public static let mailboxLimitDefault = 10_000
    public static let noTurnLimit = Duration.seconds(366 * 86_400)

    public init(
        isInline: Bool, mailboxLimit: Int = Self.mailboxLimitDefault, turnLimit: Duration = .seconds(30),
        retry: RetryPolicy = .standard, isPlaced: Bool = false, isMobile: Bool = false, revision: UInt64 = 0,
        idleAfter: Duration? = nil, pool: ActivationPool? = nil
    ) {
        self.isInline = isInline
        self.mailboxLimit = mailboxLimit
        self.turnLimit = turnLimit
        self.retry = retry
        self.isPlaced = isPlaced
        self.isMobile = isMobile
        self.revision = revision
        self.idleAfter = idleAfter
        self.pool = pool
    }
}

/// Activations that run inside a node's process and share a limit there. Any member may host them.
public struct ActivationPool: Hashable, Sendable {
    public var name: String
    /// How many of them one node holds.
    public var capacity: Int

    public init(name: String, capacity: Int) {
        self.name = name
        self.capacity = capacity
    }
}

/// Who answers at a path. A lead asks while it steps, so an answer takes no time and two of them differ only after
/// `PartitionRequest.kindsChanged`.
public protocol ActorKinds: Sendable {
    /// Throws `notFound` if nobody does.
    func kind(of path: ActorPath) throws(MeshError) -> ActorKind
    /// No timer fires meanwhile.
    var isPaused: Bool { get }
    /// Whether every replica can read the log commands of this release.
    var supportsCurrentFormats: Bool { get }
}

extension ActorKinds {
    public var isPaused: Bool { false }
    public var supportsCurrentFormats: Bool { true }
}
