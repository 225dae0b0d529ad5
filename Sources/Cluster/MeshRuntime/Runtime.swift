public import Logging
public import MeshAPI
public import MeshCore
public import MeshMembership
internal import MeshPlacement
public import MeshRaft
internal import Synchronization

/// Virtual actors on this node, and the way of a message to an actor on any node.
///
/// Order of use: `init`, `install`, `recover`, `attach`, then `run` for as long as the node lives; `shutdown` ends `run`. What arrives
/// before `recover` has ended is refused as unavailable.
public final class Runtime: Sendable {
    let directory: any MemberDirectory
    let configuration: RuntimeConfiguration
    let logger: Logger
    let requests: Requests
    let definitionTable: GossipedDefinitions
    let journal: EventJournal
    let partitions: PartitionNode
    let installed: InstalledExtensions
    let services: Services
    let gate: VersionGate
    let stateFeeds = StateFeeds()
    let eventSubscriptions = EventSubscriptions()
    let catchUpService = CatchUpService()
    let absenceDetector = AbsenceDetector()
    let metrics = RuntimeMetrics()
    let isRecovering = Atomic(false)
    let readinessChecks = Atomic(0)
    /// The names that `learn(names:)` was given.
    let learnedNames = Mutex<[NodeID: String]>([:])
    /// The queue of digest requests from other members. A request that finds it full gets no answer.
    let digestQuestions = AsyncStream.makeStream(of: DigestQuestion.self, bufferingPolicy: .bufferingOldest(8))
    private let link: Link
    private let alarm: Alarm
    private let isAlone = Mutex(true)
    /// The other members that were reachable at the last change.
    private let reachable = Mutex<Set<NodeID>>([])
    private let ended = Mutex<(isOver: Bool, waiters: [CheckedContinuation<Void, Never>])>((false, []))

    /// `journal` is told of every definition that is created, updated or deleted, here or elsewhere; other members may
    /// read the log lines in it.
    public init(
        directory: any MemberDirectory, storage: any Storage & GroupStorage, handlers: any ActorHandlers,
        configuration: RuntimeConfiguration = RuntimeConfiguration(), partitions: PartitionNode.Configuration,
        journal: EventJournal = EventJournal(), logger: Logger
    ) {
        let alarm = Alarm()
        let link = Link()
        let requests = Requests(limit: configuration.requestsMax, alarm: alarm)
        self.directory = directory
        self.configuration = configuration
        self.logger = logger
        self.journal = journal
        self.alarm = alarm
        self.link = link
        self.requests = requests
        let definitions = GossipedDefinitions(
            storage: storage, directory: directory, requests: requests, logger: logger, send: link.send)
        self.definitionTable = definitions
        self.gate = VersionGate(storage: storage)
        self.installed = InstalledExtensions()
        let services = Services(directory: directory, installed: self.installed, requests: requests, send: link.send)
        self.services = services
        let node = PartitionNode(
            partitions, storage: storage, network: link, definitions: definitions, installed: self.installed,
            handlers: handlers, runtime: configuration, gate: self.gate, metrics: self.metrics, logger: logger,
            notify: services.notify
        ) { number, answer in requests.answered(number, by: nil, answer) }
        self.partitions = node
        self.installed.install(MeshExtension(services: [ActorDataService(node: node)]))
        self.installed.install(
            MeshExtension(services: [ReplicaService(node: node), ActorService(node: node), self.catchUpService]))
        self.installed.install(MeshExtension(services: [self.eventSubscriptions]))
        self.definitionTable.observe { [weak node] changes in
            node?.definitionsChanged()
            for (name, change) in changes { journal.publish(.definition(name: name, change: change.rawValue)) }
        }
    }

    /// Reads from storage which definitions and which replicas there are.
    public func recover() async throws {
        try await self.gate.recover()
        try await self.evictions.recover()
        try await self.definitionTable.recover()
        let isUninformed = self.isCatchingUp && self.definitionTable.snapshot.entries.isEmpty
        self.definitionTable.isUninformed.store(isUninformed, ordering: .releasing)
        try await self.partitions.recover()
    }

    /// From now on other members can be reached.
    public func attach(_ network: any PeerNetwork) { self.link.attach(network) }

    /// Runs activations until `shutdown`, or until the task is cancelled.
    public func run() async {
        await withDiscardingTaskGroup { group in
            group.addTask { await self.keepDeadlines() }
            group.addTask { await self.keepDefinitionsEqual() }
            group.addTask { await self.answerDigestQuestions() }
            group.addTask { await self.services.run() }
            group.addTask { await self.eventSubscriptions.run() }
            group.addTask { await self.followVersion() }
            group.addTask { await self.maintainReplicas() }
            await self.partitions.run()
            group.cancelAll()
        }
        self.requests.close()
        let waiters = self.ended.withLock { ended in
            ended.isOver = true
            defer { ended.waiters = [] }
            return ended.waiters
        }
        for waiter in waiters { waiter.resume() }
    }

    /// Accepts nothing more, lets turns in flight finish for at most `grace`, and returns when `run` is about to.
    public func shutdown(grace: Duration) async {
        await self.partitions.shutdown(grace: grace)
        await withCheckedContinuation { continuation in
            let isOver = self.ended.withLock { ended in
                if !ended.isOver { ended.waiters.append(continuation) }
                return ended.isOver
            }
            if isOver { continuation.resume() }
        }
    }

    /// Somebody joined, died or left. A node that meets the mesh compares definitions with one of them at once; its
    /// digest tells the others whether there is something to compare.
    public func membersChanged() {
        let others = self.directory.placeable.filter { $0 != self.directory.localID }
        let lost = self.reachable.withLock { reachable in
            defer { reachable = Set(others) }
            return reachable.subtracting(others)
        }
        // The stream to a dead member may stay open for a long time.
        for node in lost { self.requests.disconnected(node) }
        let wasAlone = self.isAlone.withLock { isAlone in
            defer { isAlone = others.isEmpty }
            return isAlone
        }
        guard wasAlone else { return }
        if let peer = others.randomElement() { self.definitionTable.offer(to: peer) }
    }

    /// Who is in the mesh and how they fare, for placing replicas.
    public func membersChanged(_ members: [MeshMember]) {
        self.absenceDetector.tick(isLeading: self.leadsAnyPartition)
        self.partitions.membersChanged(members)
    }

    /// This node made its mesh: its groups begin here.
    public func begin() async throws { try await self.partitions.begin() }

    /// An operator wants the groups of the mesh to begin here.
    /// - Parameter unmet: names of members that were there in an earlier life of this node, and were not heard of in this one.
    public func found(isForced: Bool, unmet: [String] = []) async throws {
        try await self.partitions.found(isForced: isForced, unmet: unmet)
    }

    /// Nobody leads the group that places all others: most of its members are away.
    public var isWithoutQuorum: Bool { self.partitions.meta.isLeaderless(at: self.configuration.moment().now) }

    /// A member is away, and its replicas with it.
    public var awaitsMembers: Bool { !self.partitions.meta.awaited.isEmpty }

    /// What an operator should know of the partitions.
    public var warnings: [Warning] {
        self.roleWarnings.values.sorted { $0.text < $1.text } + self.partitions.warnings
            + [self.partitions.deadLetterWarning].compactMap(\.self)
    }

    /// To be advertised to the other members.
    public var definitionsDigest: UInt64 { self.definitionTable.digest }

    public func advertised(definitionsDigest digest: UInt64, by node: NodeID) {
        self.definitionTable.advertised(digest, by: node)
    }

    /// From now on leaders here refuse durable messages with at least this demand, or take them again if `error` is nil.
    /// Turns go on.
    public func refuseMessages(
        because error: MeshError?, from demand: MessageDemand = .newWork, evenEphemeral: Bool = false
    ) {
        self.partitions.surroundings.refuse(
            error.map { PartitionSurroundings.Refusal(error: $0, demand: demand, evenEphemeral: evenEphemeral) })
    }

    /// Brings the counters up to what was counted since.
    public func measure() { self.partitions.measure() }

    /// What is in hand at the moment, for metrics.
    public var reading: RuntimeReading { self.partitions.reading }

    /// Live activations, and messages that wait, on this node.
    public var load: (actors: Int, depth: Int) {
        let reading = self.partitions.load
        return (reading.activations, reading.depth)
    }

    // MARK: background

    private func keepDeadlines() async {
        while !Task.isCancelled {
            await self.alarm.sleep()
            let now = MonotonicClock.now
            if let next = self.requests.expire(at: now) { self.alarm.ring(by: next) }
        }
    }

    /// What a lost frame or a partition kept apart is found by the digests that members advertise. One that differs
    /// for a whole interval is no change on its way: then one of those members is asked to compare.
    private func keepDefinitionsEqual() async {
        var differedBefore: Set<NodeID> = []
        while !Task.isCancelled {
            try? await Task.sleep(for: self.configuration.definitionsInterval)
            guard !Task.isCancelled else { return }
            let differing = self.definitionTable.differing(among: self.directory.placeable)
            if let peer = differing.intersection(differedBefore).randomElement() {
                self.definitionTable.offer(to: peer)
            }
            differedBefore = differing
        }
    }

    func transmit(_ frame: PeerFrame, to node: NodeID) -> PeerSend { self.link.send(frame, node) }
}

/// The network, which is known only after the runtime is.
private final class Link: PeerNetwork {
    private let network = Mutex<(any PeerNetwork)?>(nil)

    func attach(_ network: any PeerNetwork) { self.network.withLock { $0 = network } }

    @Sendable func send(_ frame: PeerFrame, _ node: NodeID) -> PeerSend {
        self.send([frame], to: node)
    }

    func send(_ frames: [PeerFrame], to node: NodeID) -> PeerSend {
        self.network.withLock { $0 }?.send(frames, to: node) ?? .unknown
    }
}

public struct RuntimeReading: Sendable {
    /// That wait for an answer.
    public var requests: Int
    /// Messages that wait in the partitions led here.
    public var depth: Int
    public var activations: Int
    /// The total size of the messages counted in `depth`.
    public var mailboxBytes: Int
    /// On this node, and stopped for that.
    public var damagedReplicas: Int
    /// Partitions that have a replica here and no leader.
    public var leaderlessPartitions = 0
    /// Partitions that are led here, and have fewer replicas than the mesh wants.
    public var shortPartitions = 0
}
