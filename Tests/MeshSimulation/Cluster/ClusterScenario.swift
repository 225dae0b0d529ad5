public import MeshCore
public import MeshMailboxes
public import MeshRaft
internal import MeshRuntime

/// What a run of whole nodes is a function of.
public struct ClusterScenario: Sendable {
    public static let groupsMax = 64
    public static let shardsMax = 8

    public var hosts = 5
    /// The last so many of the hosts come and go, with or without `--no-replicas`. At least three others remain.
    public var workstations = 0
    /// The disks of so many hosts hang at the same moment, for up to two minutes.
    public var hungDisks = 0
    /// False leaves out the rule for hung disks. For tests only.
    public var watchesDisks = true
    /// Partitions; the meta group is one more.
    public var groups = 4
    /// Of each node, beside that of the meta group.
    public var shards = 2
    public var seed: UInt64 = 1
    public var duration = Duration.seconds(60)
    public var faults = ConsensusScenario.Faults.only([])
    /// Operations that clients begin in a virtual second, whether or not earlier ones are answered.
    public var operations = 100
    /// With `hasMethods`: further actors destroy themselves.
    public var hasLives = false
    /// The actors with methods emit events, and have listeners.
    public var hasListeners = false
    /// Clients call actors with methods, instead of built-in actors and chains.
    public var hasMethods = false
    /// Idempotency keys name slots, and late copies of their messages arrive.
    public var hasSlots = false
    /// The actors with methods write rows, and read them during their turns.
    public var hasRows = false
    /// The points that the fault `buggify` turns on; nil is half of them, by the seed. For tests only.
    public var points: [Buggify.Point]?
    /// A rule of consensus left out on purpose. For tests only; no command line reaches it.
    public var flaw: RaftFlaw?
    /// A planted bug in partitions.
    public var partitionFlaw: PartitionFlaw?
    public var diskFlaw: DiskFlaw?
    /// Whether the core's assertions may stop the process at a planted bug, before the simulator's checks see it.
    public var stopsAtFlaw = false
    /// Of the faults that the seed draws, the only ones that happen, by their place in the plan; nil is all. So a run that
    /// breaks something can be made smaller and is the same run otherwise.
    public var kept: Set<Int>?

    public init() {}

    /// All faults end here; then every group must serve.
    public var healAt: VirtualTime { .zero + (self.duration - ConsensusScenario.quiet) }

    public static let firstArrival = VirtualTime.zero + .seconds(1)
    /// Clients begin nothing more, and what they have begun comes to its end.
    public var quietAt: VirtualTime { .zero + (self.duration - .seconds(6)) }

    /// The end of all faults always comes.
    func keeps(_ fault: ConsensusFaultPlan.Fault, at place: Int) -> Bool {
        if case .healAll = fault.action { return true }
        return self.kept?.contains(place) ?? true
    }

    /// In a fourth of the runs nodes write what they have applied some time later, as daemons do; in the others at once, so
    /// that what partitions write can be compared with each other.
    var writesLate: Bool { self.seed % 4 == 3 }

    /// In half of the runs most actors are in memory and have a place, and in half they take turns at both.
    private var isRoomy: Bool { self.seed % 2 == 0 }

    /// In a third of the runs with slots, the version gate opens while the clients are at work.
    var isUpgraded: Bool { self.seed % 3 == 0 }

    var programsMax: Int { self.isRoomy ? 64 : 4 }

    /// Small, so that queues and tables are full now and then.
    var limits: LeadLimits {
        var limits = LeadLimits()
        limits.tailMax = 4
        limits.tailsBytesMax = 1 << 10
        limits.arrivalBytesMax = 4 << 10
        limits.arrivalsPerActorMax = 8
        limits.entryCommandsMax = 16
        limits.alternatingMin = 4
        limits.workTime = .milliseconds(1)
        limits.entriesInFlightMax = 4
        limits.inlineTurnsMax = 4
        limits.hostedTurnsMax = 2
        limits.activationsMax = self.isRoomy ? 64 : 4
        limits.turnsPerPlace = 8
        limits.turnsAheadMax = 8
        limits.idleAfter = .seconds(2)
        limits.entryBytesMax = 8 << 10
        limits.deliveryCountMax = 4
        limits.outboxMax = 16
        limits.overloadPause = .milliseconds(100)
        limits.fullPause = .milliseconds(200)
        limits.placementPause = .milliseconds(200)
        limits.placementTimeout = .seconds(1)
        limits.hostCheckInterval = .milliseconds(300)
        limits.tickInterval = .seconds(5)
        limits.planted = Planted(self.partitionFlaw)
        guard self.hasMethods else { return limits }
        limits.arrivalBytesMax = 16 << 10
        limits.windowMax = 8
        limits.hostedTurnsMax = self.isRoomy ? 16 : 4
        limits.activationsMax = self.isRoomy ? 64 : 2
        limits.turnsPerPlace = 16
        return limits
    }

    var rules: PartitionRules {
        var rules = PartitionRules()
        // Longer than any run, and shorter than what a clock is off.
        rules.keyRetention = 30 * 60_000
        rules.idleActorsInMemory = self.isRoomy ? 64 : 4
        rules.recentOutcomeBytes = 16 << 10
        rules.slotRenewal = 2_000
        rules.slotBytesInMemory = self.isRoomy ? 64 << 10 : 1 << 10
        rules.planted = Planted(self.partitionFlaw)
        rules.checksInvariants = self.partitionFlaw == nil || self.stopsAtFlaw
        return rules
    }

    /// Faults are drawn as for groups alone.
    var consensus: ConsensusScenario {
        var scenario = ConsensusScenario()
        scenario.hosts = self.hosts
        scenario.groups = self.groups
        scenario.seed = self.seed
        scenario.duration = self.duration
        scenario.faults = self.faults
        scenario.operations = self.operations
        scenario.flaw = self.flaw
        scenario.stopsAtFlaw = self.stopsAtFlaw
        return scenario
    }

    func settings(of plan: ConsensusFaultPlan) -> ShardSettings {
        var settings = ShardSettings()
        settings.raft = self.consensus.settings
        // Entries are longer than those of registers alone.
        settings.raft.tailBytesMax = 16 << 10
        settings.raft.appendBytesMax = 8 << 10
        settings.raft.applyBytesMax = 16 << 10
        settings.raft.dropBytesMin = 32 << 10
        settings.raft.chunkBytesMax = 4 << 10
        if plan.kinds.contains(.compaction) { settings.raft.logBytesMax = 64 << 10 }
        if plan.kinds.contains(.lostleader) { settings.raft.appendBytesMax = 1 }
        settings.groups = self.groups + 1
        // Small, so that a slow disk fills them.
        settings.unwrittenBytesMax = 32 << 10
        settings.unwrittenBatchesMax = 4
        if !self.writesLate { settings.writeDelay = .zero }
        settings.writeBytes = 8 << 10
        return settings
    }
}

/// What a run amounted to.
public struct ClusterCounters: Sendable {
    public var events = 0
    public var turns = 0
    public var frames = 0
    /// What the listeners of actors have got.
    public var listenerConnections = 0
    public var listenerEvents = 0
    public var listenerGaps = 0
    public var messages = 0
    public var elections = 0
    public var operations = 0
    public var writes = 0
    public var reads = 0
    public var unanswered = 0
    public var snapshots = 0
    public var transfers = 0
    public var handovers = 0
    public var programs = 0
    public var begun = 0
    public var removed = 0
    /// Nodes that joined with an empty disk in the place of another, and requests to evict one.
    public var wipes = 0
    public var evictions = 0
    /// Members that have given all their replicas away after a restart with the flag.
    public var rolesHandedOver = 0
    public var shortReplicas = 0
    /// How often a node has fallen silent because its disk hung.
    public var silences = 0
    public var partitionTurns = 0
    public var deliveries = 0
    public var sessions = 0
    public var retries = 0
    public var processed = 0
    public var deadLetters = 0
    public var undecided = 0

    init() {}
}

public struct ClusterReport: Sendable {
    public let scenario: ClusterScenario
    public let kinds: [ConsensusFault]
    public let violation: Violation?
    public let virtualTime: Duration
    public let hash: UInt64
    public let counters: ClusterCounters
    /// How often each way was taken; empty in a scenario without methods.
    public let methodPaths: [MethodPath: Int]
    /// How many faults the seed drew.
    public let faults: Int

    init(_ simulation: borrowing ClusterSimulation) {
        self.scenario = simulation.scenario
        self.kinds = ConsensusFault.allCases.filter(simulation.plan.kinds.contains)
        self.violation = simulation.violation
        self.virtualTime = simulation.now - .zero
        self.hash = simulation.trace.hash
        self.counters = simulation.counters
        self.methodPaths = simulation.ledgers.paths
        self.faults = simulation.plan.faults.count
    }
}
