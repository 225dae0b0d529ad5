internal import HeapModule
internal import MeshCore
internal import MeshRaft
internal import MeshRuntime

/// Whole nodes on one thread in virtual time: the production shards, partitions, meta group, routers, hosts and frames, with clocks,
/// disks, a network, programs and clients that fail.
///
/// A run is a function of its scenario, like the other simulations. The files beside this one: `+Driver` gives executors their turns,
/// `+Disk` does jobs, `+Links` carries frames, `+Partitions` does what leaders want, `+Routers` brings requests to them, `+Programs`
/// hosts actors, `+Meta` places replicas, `+Faults` breaks things, `+Operator` and `+Clients` want something, `+Ending` looks at what
/// came of it. `+Ledgers` adds actors with methods, and `+Listeners` their events.
public struct ClusterSimulation {
    /// What is large is kept elsewhere, for the queue moves these about.
    enum Event: Sendable {
        case turn(Int, life: UInt32, executor: Int)
        case wake(Int, life: UInt32, executor: Int)
        indirect case frame(to: Int, CarriedFrame, from: NodeID, Boot)
        case answers(Int, life: UInt32, [GroupAnswer])
        case sync(Int, life: UInt32, count: Int)
        case wakeRouter(Int, life: UInt32, router: Int)
        case resume(Int, life: UInt32)
        case suspect(Int, life: UInt32, NodeID)
        indirect case fault(ConsensusFaultPlan.Fault)
        indirect case message(to: Int, NodeMessage, for: NodeID, from: NodeID)
        indirect case program(Int, life: UInt32, ProgramEvent)
        case look(Int, life: UInt32)
        case line(Int, life: UInt32)
        case exit(Int, life: UInt32)
        indirect case listening(Listening.Event)
        case arrival
        case attempt(Int, after: UInt64)
        case timeout(Int, attempt: UInt64)
        case administer
        case switchWorkstation(Int)
        case watchDisks
    }

    /// A frame on its way. What it says was decoded when it was sent, for the checks, from the bytes that it is made of.
    enum CarriedFrame: Sendable {
        /// Sent together, and so they come.
        case heartbeats([PeerFrame])
        case consensus([RaftMessage], bytes: [UInt8])
    }

    /// A client waits for an answer, at this node in this life.
    struct Attempt {
        var client: Int
        var host: Int
        var life: UInt32
    }

    public let scenario: ClusterScenario
    public let plan: ConsensusFaultPlan
    public internal(set) var now = VirtualTime.zero
    public internal(set) var trace = Trace()
    public internal(set) var checks: ConsensusChecks
    public internal(set) var partitions: PartitionChecks
    public internal(set) var counters = ClusterCounters()
    public var narrative: Narrative

    /// The meta group first.
    let groups: [GroupID]
    let points: [Buggify.Point]
    let placement: Placement
    let kinds = SimulatedKinds()
    let hosts: [ClusterHost]
    /// Where each living identity is.
    var places: [NodeID: Int] = [:]
    var queue = EventQueue<Event>()
    var network: SimulatedNetwork
    /// Streams keep their order: when the latest frame between two hosts arrives.
    var latest: [VirtualTime]
    var random: RandomSource
    var clients: [ClusterClient] = []
    /// Those without an operation.
    var idleClients = Heap<Int>()
    let hasFavourites: Bool
    var addresses: [ClusterOperation.Object: (ActorPath, Partition)] = [:]
    var history = ClusterHistory()
    var ledgers = LedgerWatch()
    var ledgerLoad = LedgerLoad()
    /// Answered operations with slots, of which a copy may still come.
    var lateCopies: [ClusterOperation] = []
    var attempts: [UInt64: Attempt] = [:]
    var lastAttempt: UInt64 = 0
    var listening = Listening()
    var lastName: UInt32 = 0
    /// When clients last wanted each group to write.
    var askedAt: [GroupID: VirtualTime] = [:]
    var losesLeaders = false
    var workstations = Workstations()
    var hung = HungDisks()
    /// Values are never written twice.
    var lastValue: ValueID = 0

    public init(_ scenario: ClusterScenario, narrating: Bool = false) {
        precondition((3...ConsensusScenario.hostsMax).contains(scenario.hosts), "\(scenario.hosts) hosts")
        precondition((1...ClusterScenario.groupsMax).contains(scenario.groups), "\(scenario.groups) groups")
        precondition((1...ClusterScenario.shardsMax).contains(scenario.shards), "\(scenario.shards) shards")
        var random = RandomSource(seed: scenario.seed)
        let plan = ConsensusFaultPlan(scenario.consensus, random: random.split())
        self.scenario = scenario
        self.plan = plan
        self.groups = (0...scenario.groups).map { GroupID(UInt32($0)) }
        let points = Buggify.Point.allCases.filter { _ in random.below(2) == 0 }
        self.points = plan.kinds.contains(.buggify) ? scenario.points ?? points : []
        self.network = SimulatedNetwork(link: .lan, random: random.split())
        self.latest = Array(repeating: .zero, count: scenario.hosts * scenario.hosts)
        self.hosts = (0..<scenario.hosts).map { index in
            ClusterHost(
                clock: NodeClock(
                    offset: random.duration(in: .seconds(1)...(.seconds(86_400))), drift: plan.drift[index]),
                disk: HostDisk(
                    id: NodeID(high: random.next(), low: random.next()), groups: scenario.groups + 1,
                    flaw: scenario.diskFlaw))
        }
        self.placement = Placement(
            cluster: ClusterID(high: random.next(), low: random.next()), partitions: scenario.groups)
        self.hasFavourites = random.below(2) == 0
        self.checks = ConsensusChecks(groups: scenario.groups + 1)
        self.partitions = PartitionChecks(groups: scenario.groups, areLate: scenario.writesLate)
        self.narrative = Narrative(isOn: narrating)
        self.random = random
        for (place, fault) in plan.faults.enumerated() where scenario.keeps(fault, at: place) {
            self.queue.schedule(.fault(fault), at: fault.at)
        }
        self.begin()
    }

    /// Messages included. A busy mesh has a few thousand.
    private static let eventsPerSecondMax = 200_000
    private var second = (end: VirtualTime.zero, begin: 0)

    public var violation: Violation? { self.checks.violation ?? self.partitions.violation }

    /// Without a copy of it, for this is asked before each event.
    private var holds: Bool {
        if case .some = self.checks.violation {
            false
        } else if case .some = self.partitions.violation {
            false
        } else {
            true
        }
    }

    public mutating func run(until end: VirtualTime) {
        while self.holds, let next = self.queue.nextTime, next <= end,
            let (time, event) = self.queue.popFirst()
        {
            self.now = time
            self.counters.events += 1
            self.checkCalm()
            self.handle(event)
        }
        if self.violation == nil { self.now = max(self.now, end) }
    }

    /// Replicas that answer each other without end would fill all memory before any other check sees it.
    private mutating func checkCalm() {
        let said = self.counters.events + self.counters.messages
        if self.now >= self.second.end { self.second = (self.now + .seconds(1), said) }
        guard said - self.second.begin > Self.eventsPerSecondMax else { return }
        self.partitions.report("nodes are calm", at: self.now, "\(Self.eventsPerSecondMax) events within a second")
    }

    public mutating func run() -> ClusterReport {
        self.run(until: .zero + self.scenario.duration)
        return self.finish()
    }

    public mutating func finish() -> ClusterReport {
        if self.violation == nil { self.checkEnd() }
        if self.violation != nil { self.describeGroups() }
        return ClusterReport(self)
    }

    private mutating func describeGroups() {
        for process in self.hosts.compactMap(\.process) {
            let now = self.moment(on: process.place).now
            for group in self.groups {
                if let text = process.raft(of: group, { "\($0)" }) { self.narrate(process.place, group, text) }
                for text in process.shards.compactMap({ $0.describeLead(of: group) }) {
                    self.narrate(process.place, group, "at \(now), \(text)")
                }
            }
        }
    }

    /// The first host creates all groups alone; the meta group admits the others and gives them their share.
    private mutating func begin() {
        for host in self.hosts.indices.dropLast(self.scenario.workstations) { self.startProcess(on: host) }
        for host in self.hosts.indices.suffix(self.scenario.workstations) { self.planWorkstation(host) }
        for group in self.groups {
            self.command(.create(GroupIncarnation(counter: 1, id: self.random.next())), group, on: 0)
        }
        self.queue.schedule(.arrival, at: ClusterScenario.firstArrival)
        self.queue.schedule(.administer, at: .zero + .milliseconds(500))
        self.planHungDisks()
        self.beginListening()
    }

    /// There is a process, and it is not stopped.
    func isRunning(_ host: Int) -> Bool { self.hosts[host].process.map { $0.pausedUntil == nil } ?? false }

    private mutating func handle(_ event: Event) {
        switch event {
        case .turn(let host, let life, let executor): self.takeTurn(executor, on: host, life: life)
        case .wake(let host, let life, let executor): self.wake(executor, on: host, life: life)
        case .frame(let host, let frame, let node, let boot): self.receive(frame, from: node, boot, on: host)
        case .answers(let host, let life, let answers): self.deliver(answers, to: host, life: life)
        case .sync(let host, let life, let count): self.synced(host, life: life, count: count)
        case .wakeRouter(let host, let life, let router): self.wakeRouter(router, on: host, life: life)
        case .resume(let host, let life): self.resume(host, life: life)
        case .suspect(let host, let life, let node):
            guard self.hosts[host].process?.life == life else { return }
            self.disconnected(node, on: host)
        case .fault(let fault): self.inflict(fault)
        case .message(let host, let message, let node, let sender):
            self.receive(message, for: node, from: sender, on: host)
        case .program(let host, let life, let event): self.happened(event, on: host, life: life)
        case .look(let host, let life): self.look(host, life: life)
        case .line(let host, let life): self.serveLine(on: host, life: life)
        case .exit(let host, let life): self.exit(host, life: life)
        case .listening(let event): self.happened(event)
        case .arrival: self.arrive()
        case .attempt(let client, let attempt): self.attempt(client, after: attempt)
        case .timeout(let client, let attempt): self.timeout(client, attempt: attempt)
        case .administer: self.administer()
        case .switchWorkstation(let host): self.switchWorkstation(host)
        case .watchDisks: self.watchDisks()
        }
    }

    mutating func narrate(_ host: Int, _ group: GroupID, _ text: @autoclosure () -> String) {
        guard self.narrative.isOn else { return }
        let line = "\(self.now) \(host)/\(group.number): \(text())"
        self.narrative.add(line)
    }
}
