internal import Logging
internal import MeshAPI
public import MeshCore
public import MeshMailboxes
internal import MeshPlacement
public import MeshRaft
internal import Synchronization

/// The replicated partitions of a node: its shards, what stands around them, and the group that places them.
///
/// Order of use: `init`, `recover`, `run` for as long as the node lives; `shutdown` ends `run`.
public final class PartitionNode: Sendable {
    public struct Configuration: Sendable {
        public var local: NodeID
        public var boot: UInt64
        public var placement: Placement
        /// How many nodes make the mesh, if it has no creator and its token says so.
        public var founders: Int?
        /// The number of replicas per partition, used if this node bootstraps the mesh.
        public var replicas = MeshSettings().replicas
        /// One for the meta group and the heartbeats, and one for each shard of partitions.
        public var executors: [any ShardExecutor]
        /// Takes the heartbeats off the first executor, where they would wait for the planner and the shards' locks.
        public var heartbeatExecutor: (any ShardExecutor)?
        public var clock: @Sendable () -> Moment
        public var seed: UInt64
        public var shard = ShardSettings()
        public var limits = LeadLimits()

        public init(
            local: NodeID, boot: UInt64, placement: Placement, founders: Int? = nil,
            executors: [any ShardExecutor], seed: UInt64, clock: @escaping @Sendable () -> Moment
        ) {
            precondition(executors.count > 1, "\(executors.count) executors for the meta group and at least one shard")
            self.local = local
            self.boot = boot
            self.placement = placement
            self.founders = founders
            self.executors = executors
            self.seed = seed
            self.clock = clock
            self.shard.groups = placement.partitions + 1
        }

        /// Bodies, arrivals, messages that are not kept and entries of logs get an eighth of the machine's memory each, however many
        /// partitions fill what they may have. Of less than 2 GiB they get a little more, for a message of any size must fit.
        public mutating func fit(memory: UInt64) {
            let share = Int(clamping: memory) / 8 / self.placement.partitions
            self.limits.arrivalBytesMax = min(self.limits.arrivalBytesMax, share)
            self.limits.ephemeralBytesMax = min(
                self.limits.ephemeralBytesMax, max(share, Message.bodyBytesMax + (64 << 10)))
            self.limits.tailsBytesMax = min(self.limits.tailsBytesMax, max(share, self.limits.tailBytesMax))
            self.shard.raft.tailBytesMax = min(self.shard.raft.tailBytesMax, max(share, self.limits.entryBytesMax))
        }
    }

    typealias MetaDriver = ShardDriver<CommandLead<MetaState>>

    let configuration: Configuration
    let surroundings: PartitionSurroundings
    let meta: MetaService
    let metaDriver: MetaDriver
    let hosting: Hosting
    /// The members that run with `--no-replicas`. The lock is their own, since every start of a run asks.
    let declining = Mutex<[NodeID: MeshMember]>([:])
    var hosted: HostedTurns { self.hosting.hosted }
    let results: CommandResults
    private let tally: PartitionTally
    let storage: any Storage & GroupStorage
    let evictions: Evictions
    private let marks: CommitMarkStore
    /// Yields when this node is to begin the groups of the mesh.
    let chosen: AsyncStream<Void>
    private let frames: GroupFrames
    private let heartbeats: HeartbeatDriver
    private let malformed = Atomic<Int>(0)
    let logger: Logger

    /// - Parameter notify: takes the events of committed turns.
    /// - Parameter answer: takes what becomes of requests, under the numbers that they were made with.
    init(
        _ configuration: Configuration, storage: any Storage & GroupStorage, network: any PeerNetwork,
        definitions: any DefinitionRegistry, installed: InstalledExtensions, handlers: any ActorHandlers,
        runtime: RuntimeConfiguration, gate: VersionGate,
        metrics: RuntimeMetrics, logger: Logger, notify: @escaping @Sendable ([UInt8]) -> Void,
        answer: @escaping @Sendable (UInt64, Answer) -> Void
    ) {
        let results = CommandResults()
        let kinds = RegisteredKinds(definitions: definitions, installed: installed, gate: gate)
        let surroundings = PartitionSurroundings(
            network: network, kinds: kinds, evictor: ActivationEvictor(limit: ActivationLimit(runtime.activeActorsMax)),
            logger: logger, clock: configuration.clock, answer: answer, notify: notify, done: { results.done($0, $1) })
        var configuration = configuration
        configuration.executors = configuration.executors.map { HandoffExecutor($0) }
        let marks = CommitMarkStore(storage: storage)
        configuration.shard.onCommit = { marks.note($1, of: $0) }
        self.marks = marks
        self.evictions = Evictions(storage: storage)
        self.configuration = configuration
        self.tally = PartitionTally(metrics)
        self.storage = storage
        self.surroundings = surroundings
        self.results = results
        self.logger = logger
        let hosted = HostedTurns(
            host: Host(node: configuration.local, boot: configuration.boot), kinds: kinds, handlers: handlers,
            configuration: runtime, logger: logger, clock: configuration.clock
        ) { frame, group, node in
            surroundings.hosting?.send(frame, of: group, to: node)
        }
        self.hosting = Hosting(
            local: configuration.local, hosted: hosted, kinds: kinds, network: network, clock: configuration.clock,
            submit: { _ = surroundings.submit($0, to: $1, from: $2) }, submitToAll: { surroundings.submitToAll($0) })
        let hub = LateHeartbeats()
        let lanes = Self.lanes(configuration, storage, network, kinds, surroundings, hub, logger)
        let (chosen, choose) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingOldest(1))
        self.chosen = chosen
        self.meta = MetaService(
            configuration, storage: storage, network: network, definitions: definitions, surroundings: surroundings,
            evictions: self.evictions, logger: logger, chosen: { choose.yield() }, done: { results.done($0, $1) })
        let metaDriver = Self.metaDriver(configuration, storage, network, self.meta, hub)
        self.metaDriver = metaDriver
        let count = lanes.count
        let shardOf: @Sendable (GroupID) -> ShardID = { Self.shard(of: $0, count: count) }
        self.heartbeats = HeartbeatDriver(
            HeartbeatHub(
                boot: configuration.boot, shards: (0...count).map(ShardID.init), shardOf: shardOf),
            executor: configuration.heartbeatExecutor.map { HandoffExecutor($0) } ?? configuration.executors[0],
            network: network, clock: configuration.clock
        ) { shard, questions in
            if shard.number == 0 {
                metaDriver.submit(.heartbeats(questions), here: true)
            } else {
                lanes[shard.number - 1].driver.submit(.heartbeats(questions), here: true)
            }
        }
        hub.connect(self.heartbeats)
        self.frames = GroupFrames(shardOf: shardOf) { shard, messages, node in
            if shard.number == 0 {
                metaDriver.submit(.messages(messages, from: node), here: true)
            } else {
                lanes[shard.number - 1].driver.submit(.messages(messages, from: node), here: true)
            }
        } heartbeats: {
            hub.submit(.frame($0, from: $1))
        }
        surroundings.connect(lanes, hosting: self.hosting)
    }

    /// The meta group has a shard of its own.
    public static func shard(of group: GroupID, count: Int) -> ShardID {
        guard let partition = FirstGroups.partition(of: group) else { return ShardID(0) }
        return ShardID(1 + Int(partition.index) % count)
    }

    private static func lanes(
        _ configuration: Configuration, _ storage: any GroupStorage, _ network: any PeerNetwork,
        _ kinds: RegisteredKinds, _ surroundings: PartitionSurroundings, _ hub: LateHeartbeats, _ logger: Logger
    ) -> [PartitionSurroundings.Lane] {
        let count = configuration.executors.count - 1
        let host = Host(node: configuration.local, boot: configuration.boot)
        return (0..<count).map { index in
            let executor = configuration.executors[index + 1]
            let service = PartitionService(
                PartitionRouter(
                    local: configuration.local, index: index, of: count, seed: configuration.seed &+ UInt64(index)),
                local: configuration.local, executor: executor, surroundings: surroundings, kinds: kinds,
                clock: configuration.clock)
            let driver = ShardDriver<PartitionLead>(
                {
                    Shard(
                        node: configuration.local, life: configuration.boot, settings: configuration.shard,
                        makers: Self.makers(configuration, host, kinds, logger),
                        seed: configuration.seed &+ 1_000 &+ UInt64(index))
                }, executor: executor, storage: storage, network: network, service: service,
                clock: configuration.clock, heartbeats: { hub.submit(.shard(ShardID(index + 1), $0)) })
            return PartitionSurroundings.Lane(driver: driver, service: service)
        }
    }

    private static func makers(
        _ configuration: Configuration, _ host: Host, _ kinds: RegisteredKinds, _ logger: Logger
    ) -> Shard<PartitionLead>.Makers {
        Shard<PartitionLead>.Makers(
            state: { PartitionState(partition: Self.partition(of: $0)) },
            lead: { group, seed in
                PartitionLead(
                    partition: Self.partition(of: group), placement: configuration.placement, host: host, kinds: kinds,
                    schedules: ZonedSchedules(installed: kinds.installed, logger: logger), limits: configuration.limits,
                    seed: seed)
            })
    }

    private static func partition(of group: GroupID) -> Partition {
        guard let partition = FirstGroups.partition(of: group) else {
            preconditionFailure("the meta group is no partition")
        }
        return partition
    }

    private static func metaDriver(
        _ configuration: Configuration, _ storage: any GroupStorage, _ network: any PeerNetwork,
        _ service: MetaService, _ hub: LateHeartbeats
    ) -> MetaDriver {
        MetaDriver(
            {
                Shard(
                    node: configuration.local, life: configuration.boot, settings: configuration.shard,
                    makers: .init(state: { _ in MetaState() }, lead: { _, _ in CommandLead() }),
                    seed: configuration.seed &+ 999)
            }, executor: configuration.executors[0], storage: storage, network: network, service: service,
            clock: configuration.clock, heartbeats: { hub.submit(.shard(ShardID(0), $0)) })
    }

    // MARK: Life

    /// Takes up what the disk holds.
    public func recover() async throws {
        let found = try await withCheckedThrowingContinuation { continuation in
            self.storage.recover { continuation.resume(with: $0) }
        }
        let count = self.surroundings.lanes.count
        let marks = try await self.marks.recover()
        self.metaDriver.recover(found.filter { Self.shard(of: $0.group, count: count).number == 0 }, marks: marks)
        for (index, lane) in self.surroundings.lanes.enumerated() {
            lane.driver.recover(
                found.filter { Self.shard(of: $0.group, count: count).number == index + 1 }, marks: marks)
        }
        self.meta.start(self.metaDriver, promise: try await Founding.promise(in: self.storage))
        let isBegun = try await Founding.isBegun(in: self.storage)
        if isBegun { self.meta.noteFounding() }
        let known = Set(found.map(\.group))
        if isBegun, !known.contains(FirstGroups.meta) {
            try await self.createGroups(known)
        }
    }

    /// Runs programs until `shutdown`, and begins the mesh if this node is chosen to.
    public func run() async {
        await withDiscardingTaskGroup { group in
            group.addTask { await self.beginWhenChosen() }
            group.addTask { await self.marks.run() }
            group.addTask { await self.surroundings.evictor.run(lanes: self.surroundings.lanes, hosted: self.hosted) }
            await self.hosted.run()
            group.cancelAll()
        }
    }

    // MARK: The mesh

    public func membersChanged(_ members: [MeshMember]) {
        let meta = self.meta.metaState
        let members = self.meta.state.withLock { $0.controller.withRoles(members, meta) }.filter {
            !self.evictions.contains($0.id)
        }
        let declining = Dictionary(members.filter(\.declinesReplicas).map { ($0.id, $0) }) { first, _ in first }
        self.declining.withLock { $0 = declining }
        self.meta.members(members)
        self.hosting.members(members, obstacles: meta?.obstacles(of: members) ?? [:])
        let reachable = members.filter { !$0.isDead && $0.role != .withoutReplicas }.map(\.id)
        for lane in self.surroundings.lanes { lane.service.route(.members(reachable)) }
    }

    func definitionsChanged() {
        self.hosted.definitionsChanged()
        self.surroundings.submitToAll(.kindsChanged)
    }

    /// The stream to that node ended: its leaders may be gone, and answers to what was asked there will not come.
    public func disconnected(_ node: NodeID) {
        self.metaDriver.submit(.suspected(node))
        for lane in self.surroundings.lanes {
            lane.driver.submit(.suspected(node))
            lane.service.route(.disconnected(node))
        }
    }

    // MARK: Requests and frames

    func leader(of path: ActorPath) -> NodeID? {
        let partition = self.configuration.placement.partition(of: path)
        return self.surroundings.service(of: partition)?.leader(of: partition)
    }

    /// False for a frame that is about something else.
    public func received(_ frame: PeerFrame, from node: NodeID) -> Bool {
        if self.frames.received(frame, from: node) { return true }
        do throws(WireError) {
            switch frame.kind {
            case .partition:
                let body = try PartitionFrame(decoding: frame.body, at: self.configuration.clock().wall)
                self.received(body, number: frame.correlation, from: node)
            case .hosting:
                let (partition, body) = try HostFrame.decode(frame.body)
                guard Int(partition.index) < self.configuration.placement.partitions else {
                    throw WireError(.invalidValue, at: 0)
                }
                if case .place = body { self.surroundings.evictor.noteActivation() }
                self.hosting.received(body, of: FirstGroups.group(of: partition), from: node)
            case .placement: self.meta.received(try PlacementFrame(decoding: frame.body), from: node)
            default: return false
            }
        } catch { self.malformed.add(1, ordering: .relaxed) }
        return true
    }

    /// Brings the counters up to what was counted since.
    func measure() {
        for lane in self.surroundings.lanes {
            for (group, tally) in lane.driver.inspect({ $0.tallies }) { self.tally.note(tally, of: group) }
        }
        self.tally.note(malformed: self.malformedCount)
        let refused =
            self.surroundings.lanes.map { $0.driver.inspect(\.refused) } + [self.metaDriver.inspect(\.refused)]
        self.tally.note(refused: refused.reduce(into: [:]) { $0.merge($1, uniquingKeysWith: +) })
    }

    /// Frames of other nodes that did not parse or made no sense.
    public var malformedCount: Int {
        self.malformed.load(ordering: .relaxed) + self.frames.malformedCount + self.heartbeats.malformedCount
    }

    private func received(_ frame: PartitionFrame, number: UInt64, from node: NodeID) {
        let requester = Requester(node: node, number: number)
        switch frame {
        case .message(let ask, let partition):
            // A peer that is wrong about the partitions of the mesh will not get better.
            guard self.configuration.placement.partition(of: ask.letter.path) == partition else {
                self.malformed.add(1, ordering: .relaxed)
                return
            }
            let request = MessageRequest(
                requester: requester, letter: ask.letter, session: ask.session, delivery: ask.delivery,
                isRetry: ask.isRetry, isSentAsRead: ask.isSentAsRead, waitLimit: ask.waitLimit)
            self.submit(.message(request), to: partition, of: requester)
        case .openSession(let partition): self.submit(.openSession(requester), to: partition, of: requester)
        case .relay(let relayed): self.relay(relayed, number: number, from: node)
        case .answer(let answer):
            let lanes = self.surroundings.lanes
            guard !lanes.isEmpty else { return }
            lanes[PartitionRouter.index(of: number, count: lanes.count)].service.route(
                .answer(number, answer, from: node))
        case .delivery(let delivery, let partition):
            _ = self.surroundings.submit(.delivery(delivery, from: requester), to: partition)
        case .deliveryAnswer(let answer, let leader):
            self.surroundings.service(of: answer.destination)?.route(
                .deliveryAnswer(answer, leader: leader, from: node))
            guard number < UInt64(self.configuration.placement.partitions) else {
                self.malformed.add(1, ordering: .relaxed)
                return
            }
            _ = self.surroundings.submit(.delivered(answer), to: Partition(index: UInt16(number)))
        }
    }

    private func relay(_ frame: PartitionFrame, number: UInt64, from node: NodeID) {
        guard let partition = frame.destination, Int(partition.index) < self.configuration.placement.partitions,
            let service = self.surroundings.service(of: partition)
        else {
            self.malformed.add(1, ordering: .relaxed)
            return
        }
        // Led here by now: there is nobody to pass it on to.
        if service.leads(partition) { return self.received(frame, number: number, from: node) }
        service.route(.relay(frame, number, from: node))
    }

    private func submit(_ request: PartitionRequest, to partition: Partition, of requester: Requester) {
        guard Int(partition.index) < self.configuration.placement.partitions, let node = requester.node else {
            self.malformed.add(1, ordering: .relaxed)
            return
        }
        guard !self.surroundings.submit(request, to: partition, from: .reader) else { return }
        // To who asks a node that is about to end it is one that leads nothing any more.
        if self.surroundings.lane(of: partition)?.driver.isStopped == true {
            _ = self.surroundings.send(.answer(.elsewhere(nil)), number: requester.number, to: node)
            return
        }
        let full = MeshError(
            .overloaded, "too many requests are waiting on this node",
            retryAfter: self.configuration.limits.overloadPause)
        _ = self.surroundings.send(.answer(.refused(full)), number: requester.number, to: node)
    }
}
