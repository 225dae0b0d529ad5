internal import MeshCore
internal import MeshMailboxes
internal import MeshMembership
internal import MeshPlacement
internal import MeshRaft
internal import MeshRuntime

typealias ClusterHost = ReplicaHost<HostDisk, ClusterProcess>

/// A running node: the production state machines of a daemon, and its threads.
final class ClusterProcess: PausableProcess {
    /// One thread of the process: what reaches it waits until its next turn.
    struct Executor {
        /// For a shard of partitions.
        var inputs: [PartitionShard.Input] = []
        var isScheduled = false
        /// A turn is being taken.
        var isBusy = false
        var wakeAt = VirtualTime.distantFuture

        mutating func putRequestsFirst() {
            func isRequest(_ input: PartitionShard.Input) -> Bool {
                if case .request = input { true } else { false }
            }
            self.inputs = self.inputs.filter(isRequest) + self.inputs.filter { !isRequest($0) }
        }
    }

    /// Executors have the numbers of their shards: the meta group's, then those of partitions. The last has the heartbeats.
    static let metaExecutor = 0
    var hubExecutor: Int { self.shards.count + 1 }

    /// Of its host.
    let place: Int
    let life: UInt32
    let boot: Boot
    let id: NodeID
    let hasGPU: Bool
    let member: MeshMember
    var executors: [Executor]
    let recorder = StepRecorder()
    var isStopping = false
    var pausedUntil: VirtualTime?
    /// What waits for the end of the pause, beside the inputs of executors.
    var held: [ClusterSimulation.Event] = []

    // The disk.
    var isSyncing = false
    /// When its latest answer arrives: none overtakes another.
    var answeredAt = VirtualTime.zero
    /// Answers that come with those of the next fsync.
    var written: [GroupAnswer] = []

    // Partitions.
    let shards: [PartitionShard]
    /// One for each shard, at the same place.
    var routers: [PartitionRouter]
    var routersWakeAt: [VirtualTime]
    var hub: HeartbeatHub
    var beats: [HeartbeatHub.Input] = []
    /// Empty, and kept for their room.
    var routerEffects: [PartitionRouter.Effect] = []
    var hubEffects: [HeartbeatHub.Effect] = []

    // Their placement.
    let meta: MetaShard
    var metaInputs: [MetaShard.Input] = []
    /// Of the state of the meta group that the placer was told of.
    var metaVersion: LogIndex?
    var gossip = GossipView()
    /// The roles that the placer was told of, for members that decline replicas.
    var roles: [ReplicaRole?] = []
    var alive: [NodeID] = []
    var controller: PlacementController
    var heirs: [GroupID: ReplicaID] = [:]

    // Actors.
    var placer: ActivationPlacer
    var residences: Residences
    var programs: [(key: Residences.Key, number: UInt64)] = []
    /// The turns that wait in a program behind the one that it runs.
    var turnsAhead: [Residences.Key: [TurnOrder]] = [:]
    /// The timer for the actors that wait for a place is set.
    var isLineArmed = false
    var readingTurns = ReadingTurns()
    var turns: SimulatedTurns

    init(on machine: ClusterHost, at place: Int, _ setup: NodeSetup, random: inout RandomSource) {
        let (id, epoch, count) = (machine.disk.id, machine.disk.bootEpoch, setup.shards)
        let host = MeshMailboxes.Host(node: id, boot: epoch)
        self.place = place
        self.life = machine.lives
        self.boot = Boot(epoch: epoch, nonce: random.next())
        self.id = id
        self.hasGPU = place.isMultiple(of: 2)
        let request = setup.declinesReplicas ? [ReplicaRole.requestTag] : []
        self.member = MeshMember(
            id: id, name: "node\(place)", endpoint: Endpoint(ipv4: UInt32(place + 1), port: 1), health: .suspect,
            boot: epoch, labels: (self.hasGPU ? [Label("gpu", "yes")] : []) + request)
        self.executors = Array(repeating: Executor(), count: count + 2)
        self.shards = (0..<count).map { _ in
            PartitionShard(
                node: id, life: epoch, settings: setup.settings, makers: setup.makers(for: host), seed: random.next())
        }
        self.routers = (0..<count).map { PartitionRouter(local: id, index: $0, of: count, seed: random.next()) }
        self.routersWakeAt = Array(repeating: .distantFuture, count: count)
        self.hub = HeartbeatHub(boot: epoch, shards: (0...count).map(ShardID.init)) {
            PartitionNode.shard(of: $0, count: count)
        }
        self.meta = MetaShard(
            node: id, life: epoch, settings: setup.settings,
            makers: .init(state: { _ in MetaState() }, lead: { _, _ in CommandLead() }), seed: random.next())
        self.controller = PlacementController(
            local: id, placement: setup.placement, replicas: 3, seed: random.next(), planted: setup.rules.planted)
        self.placer = ActivationPlacer(local: id)
        self.residences = Residences(host: host, configuration: setup.runtime)
        self.turns = SimulatedTurns(random: random.split())
        self.meta.observer = self.recorder
        for shard in self.shards { shard.observer = self.recorder }
    }

    func executor(of group: GroupID) -> Int { PartitionNode.shard(of: group, count: self.shards.count).number }
    func program(_ key: Residences.Key) -> UInt64? { self.programs.first { $0.key == key }?.number }

    /// Who leads a group, as far as is known here.
    func leader(of partition: Partition) -> NodeID? {
        self.routers[Int(partition.index) % self.routers.count].leader(of: partition)
    }

    func raft<Result>(of group: GroupID, _ look: (borrowing Raft) -> Result) -> Result? {
        guard group != FirstGroups.meta else { return self.meta.raft(of: group).map { look($0) } }
        return self.shards[self.executor(of: group) - 1].raft(of: group, look)
    }

    func putWakeFirst(for executor: Int) {
        switch executor {
        case Self.metaExecutor: self.metaInputs.insert(.wake, at: 0)
        case self.hubExecutor: self.beats.insert(.wake, at: 0)
        default: self.executors[executor].inputs.insert(.wake, at: 0)
        }
    }
}

/// The configuration of a process.
struct NodeSetup: Sendable {
    let shards: Int
    let placement: Placement
    let rules: PartitionRules
    var declinesReplicas = false
    private(set) var settings: ShardSettings
    private(set) var limits: LeadLimits
    private(set) var runtime = RuntimeConfiguration()

    init(_ scenario: ClusterScenario, _ plan: ConsensusFaultPlan, _ placement: Placement, _ buggify: Buggify) {
        self.shards = scenario.shards
        self.placement = placement
        self.rules = scenario.rules
        self.settings = scenario.settings(of: plan)
        self.limits = scenario.limits
        self.runtime.workersMax = scenario.programsMax
        self.runtime.planted = Planted(scenario.partitionFlaw)
        self.runtime.backoff = .milliseconds(200) ... .seconds(2)
        (self.settings.raft.buggify, self.limits.buggify, self.runtime.buggify) = (buggify, buggify, buggify)
    }

    func makers(for host: MeshMailboxes.Host) -> PartitionShard.Makers {
        PartitionShard.Makers(
            state: { PartitionState(partition: $0.partition, rules: self.rules) },
            lead: { group, seed in
                PartitionLead(
                    partition: group.partition, placement: self.placement, host: host, kinds: SimulatedKinds(),
                    schedules: SimulatedSchedules(), limits: self.limits, seed: seed)
            })
    }
}

extension Partition {
    var group: GroupID { FirstGroups.group(of: self) }
}

extension GroupID {
    var partition: Partition {
        guard let partition = FirstGroups.partition(of: self) else {
            preconditionFailure("the meta group is no partition")
        }
        return partition
    }
}

/// What the checks need to see of a step, in order, kept until the step is over.
final class StepRecorder: ShardObserver {
    enum Event {
        indirect case elected(Raft)
        case applied([LogEntry], GroupID, Term, isLeader: Bool)
        indirect case asked(VoteRequest, RaftMessage, Raft)
        case refused(Raft.RefusalReason)
        case transferred
        case removed(GroupID)
    }

    private var events: [Event] = []

    func performs(_ effect: Raft.Effect, of raft: Raft) {
        switch effect {
        case .changed(.leader, _, _): self.events.append(.elected(raft))
        case .refused(let reason): self.events.append(.refused(reason))
        case .transferred: self.events.append(.transferred)
        case .removed: self.events.append(.removed(raft.group))
        default: break
        }
    }

    func applied(_ entries: [LogEntry], of group: GroupID, in term: Term, isLeader: Bool) {
        self.events.append(.applied(entries, group, term, isLeader: isLeader))
    }

    func asks(_ request: VoteRequest, _ message: RaftMessage, of raft: Raft) {
        self.events.append(.asked(request, message, raft))
    }

    var isEmpty: Bool { self.events.isEmpty }

    func drain() -> [Event] {
        defer { self.events = [] }
        return self.events
    }
}
