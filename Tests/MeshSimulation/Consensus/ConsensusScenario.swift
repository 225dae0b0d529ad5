public import MeshCore
public import MeshRaft

/// The kinds of trouble that a run of the consensus simulator can draw. The raw values are the names on the command
/// line.
public enum ConsensusFault: String, CaseIterable, Hashable, Sendable {
    case loss, duplicate
    /// Messages arrive up to two minutes late.
    case late
    case reorder
    /// Two sides that do not hear each other.
    case partition
    /// One side hears the other, but not the other way round.
    case oneway
    /// A ring: each host hears only some of the others.
    case partial
    /// SIGSTOP for up to 60 s: inputs wait, time goes on.
    case pause
    /// Clocks run up to 1 % fast or slow.
    case drift
    /// kill -9: what was written stays, synced or not.
    case crash
    /// What was not synced is gone, torn at a random write.
    case power
    /// Everybody at once.
    case massrestart
    /// An fsync takes up to half a second.
    case slowdisk
    /// The disk is emptied: another node at the same address.
    case wipe
    /// The disk goes back to an old copy, from before the last start.
    case restore
    /// What was synced is gone; the watermark in its file of its own is not.
    case losesynced
    /// Replicas are added, promoted and removed without pause, also removed and added again.
    case reconfigure
    /// Leadership is handed over without pause.
    case transfer
    /// Streams end and gossip suspects without reason.
    case hint
    /// Logs are dropped early, so that whoever lags needs a snapshot.
    case compaction
    /// The clients rest now and then, so that groups fall asleep.
    case idle
    /// The wall clock of one host is an hour off, now and then. Consensus knows none; partitions do.
    case clock
    /// When all else is healed, one host goes for good. Three replicas go on without it, in whatever it left them.
    case gone
    /// Leaders are cut off: in the moment in which they are elected, so that a term has begun of which nobody hears, or later, and
    /// then they stop for a while as well.
    case lostleader
    /// Whole nodes take rare paths often: half of the points of `Buggify` are on.
    case buggify
    /// SIGTERM to a whole node: it hands over what it leads and sends its actors away, for up to a second.
    case stop

    /// At most one of these befalls a run: a quorum of three survives one.
    var destroys: Bool { self == .wipe || self == .restore || self == .losesynced }
}

/// What a run of the consensus simulator is a function of.
public struct ConsensusScenario: Sendable {
    public typealias Faults = FaultChoice<ConsensusFault>

    public static let hostsMax = 15
    public static let groupsMax = 64

    public var hosts = 5
    public var groups = 2
    public var seed: UInt64 = 1
    public var duration = Duration.seconds(60)
    public var faults = Faults.only([])
    /// Operations per virtual second and group.
    public var operations = 20
    /// A planted bug.
    public var flaw: RaftFlaw?
    /// Whether the core's assertions may stop the process at the planted bug, before the simulator's checks see it.
    public var stopsAtFlaw = false

    public init() {}

    /// All faults end here; then a leader must be there and everything must commit.
    public var healAt: VirtualTime { .zero + (self.duration - Self.quiet) }
    /// After this long without faults every group must serve.
    public static let recovery = Duration.seconds(10)
    public static let quiet = Duration.seconds(16)
    public static let warm = VirtualTime.zero + .seconds(3)

    var settings: RaftSettings {
        var settings = RaftSettings()
        settings.planted = Planted(self.flaw)
        settings.checksInvariants = self.flaw == nil || self.stopsAtFlaw
        // As on a node.
        settings.grid = .milliseconds(25)
        settings.reserveLag = settings.grid
        // Small, so that windows, loads and chunks are met by a few hundred entries.
        settings.tailBytesMax = 2_048
        settings.appendBytesMax = 512
        settings.applyBytesMax = 1_024
        settings.inFlightMessagesMax = 8
        // Half of the seeds of scripts/stress treat most entries as large. Tests replay the small seeds.
        if self.seed > 1_000_000, self.seed.isMultiple(of: 2) { settings.resendBytesMax = 32 }
        // Several chunks for each snapshot.
        settings.chunkBytesMax = 16
        settings.dropEntriesMin = 32
        settings.promotionGapMax = 16
        return settings
    }
}

/// What will go wrong in a run, drawn from its seed before it begins.
public struct ConsensusFaultPlan: Sendable {
    public enum Action: Sendable {
        case weather(SimulatedNetwork.Weather)
        case cut([Cut])
        case heal(Int)
        case pause(Int, for: Duration)
        /// It ends in good order, and is started again.
        case terminate(Int)
        case kill(Int)
        case powerOff(Int)
        case start(Int)
        case wipe(Int)
        /// Copies the disk, and brings the copy back.
        case copyDisk(Int)
        case restore(Int)
        case loseSynced(Int)
        case slowDisk(Int, Bool)
        case reconfigure
        case transfer
        case hint(Int)
        /// From here on leaders are lost.
        case loseLeaders
        /// By so many milliseconds wrong from here on.
        case setClock(Int, Int64)
        case healAll
    }

    public struct Fault: Sendable {
        public var at: VirtualTime
        public var action: Action
    }

    public private(set) var kinds: Set<ConsensusFault> = []
    public private(set) var faults: [Fault] = []
    public private(set) var drift: [Int]
    /// When a disk is destroyed, if one is.
    private(set) var diskLoss: VirtualTime?

    private let hosts: Int
    private let healAt: VirtualTime
    /// A longer run has more of everything but destroyed disks.
    private let minutes: Int
    private var random: RandomSource
    private var cuts = 0
    private var weather = SimulatedNetwork.Weather()

    public init(_ scenario: ConsensusScenario, random: RandomSource) {
        self.hosts = scenario.hosts
        self.healAt = scenario.healAt
        self.minutes = max(1, Int(scenario.duration / .seconds(60)))
        self.random = random
        self.drift = Array(repeating: 0, count: scenario.hosts)
        switch scenario.faults {
        case .only(let kinds): self.kinds = kinds
        case .swarm:
            for kind in Self.first where self.random.chance(.percent(50)) { self.kinds.insert(kind) }
        }
        self.keepOneDestroyer()
        for kind in Self.first where self.kinds.contains(kind) { self.plan(kind) }
        // After all others, so that what these draw is as it was before there were these.
        for kind in Self.later {
            if scenario.faults == .swarm, self.random.chance(.percent(50)) { self.kinds.insert(kind) }
            if self.kinds.contains(kind) { self.plan(kind) }
        }
        // A quorum of three survives one.
        if self.kinds.contains(where: \.destroys) { self.kinds.remove(.gone) }
        if self.weather != SimulatedNetwork.Weather() { self.add(.weather(self.weather), at: ConsensusScenario.warm) }
        self.add(.healAll, at: self.healAt)
        self.faults.sort { $0.at < $1.at }
    }

    private static let later: [ConsensusFault] = [.clock, .gone, .lostleader, .buggify, .stop]
    private static let first = ConsensusFault.allCases.filter { !Self.later.contains($0) }

    private mutating func keepOneDestroyer() {
        let destroyers = ConsensusFault.allCases.filter { $0.destroys && self.kinds.contains($0) }
        guard !destroyers.isEmpty else { return }
        let kept = destroyers[self.random.below(destroyers.count)]
        for kind in destroyers where kind != kept { self.kinds.remove(kind) }
    }

    private mutating func plan(_ kind: ConsensusFault) {
        let host = self.random.below(self.hosts)
        switch kind {
        case .loss: self.weather.loss = Share(partsPerMillion: 1_000 + self.random.below(199_000))
        case .duplicate: self.weather.duplication = Share(partsPerMillion: 1_000 + self.random.below(199_000))
        case .late: self.weather.lateness = Share(partsPerMillion: 1_000 + self.random.below(49_000))
        case .reorder:
            self.weather.extraJitter = self.random.duration(in: .milliseconds(2)...(.milliseconds(200)))
        case .partition, .oneway, .partial: for _ in 0..<4 * self.minutes { self.planCut(kind) }
        case .pause:
            for _ in 0..<5 * self.minutes {
                let longest: Duration = self.random.below(3) == 0 ? .seconds(60) : .seconds(3)
                self.add(
                    .pause(self.random.below(self.hosts), for: self.random.duration(in: .milliseconds(50)...longest)),
                    at: self.moment())
            }
        case .drift: self.drift = (0..<self.hosts).map { _ in self.random.below(20_001) - 10_000 }
        case .crash, .power:
            for _ in 0..<5 * self.minutes {
                let host = self.random.below(self.hosts)
                let down = self.moment()
                self.add(kind == .crash ? .kill(host) : .powerOff(host), at: down)
                self.add(.start(host), at: down + self.random.duration(in: .milliseconds(1)...(.seconds(4))))
            }
        case .massrestart: for _ in 0..<self.minutes { self.planMassRestart() }
        case .slowdisk:
            let (start, end) = self.interval()
            self.add(.slowDisk(host, true), at: start)
            self.add(.slowDisk(host, false), at: end)
        case .wipe: self.takeDown(host, .wipe(host))
        case .losesynced: self.takeDown(host, .loseSynced(host))
        case .restore: self.planRestore(host)
        case .reconfigure: for _ in 0..<24 * self.minutes { self.add(.reconfigure, at: self.moment()) }
        case .transfer: for _ in 0..<16 * self.minutes { self.add(.transfer, at: self.moment()) }
        case .hint: for _ in 0..<12 * self.minutes { self.add(.hint(self.random.below(self.hosts)), at: self.moment()) }
        case .clock:
            for _ in 0..<3 * self.minutes {
                self.add(.setClock(host, self.random.below(2) == 0 ? 3_600_000 : -3_600_000), at: self.moment())
                self.add(.setClock(host, 0), at: self.moment())
            }
        case .stop:
            for _ in 0..<3 * self.minutes { self.add(.terminate(self.random.below(self.hosts)), at: self.moment()) }
        case .lostleader: self.add(.loseLeaders, at: ConsensusScenario.warm)
        case .compaction, .idle, .gone, .buggify: break
        }
    }

    /// What befalls a leader that was elected just now, if anything: when depends on the run, so it is not in the plan.
    func faults(ofLeaderOn host: Int, electedAt now: VirtualTime, random: inout RandomSource) -> [Fault] {
        guard random.below(4) == 0 else { return [] }
        var faults: [Fault] = []
        var start = now
        var end = start + random.duration(in: .milliseconds(300)...(.seconds(4)))
        if random.below(2) == 0 {
            start = now + random.duration(in: .milliseconds(1)...(.seconds(2)))
            // It stops a little earlier and goes on a little earlier than the network: then it finds old answers, and nobody has
            // told it yet that another leads.
            let stop = random.duration(in: .milliseconds(300)...(.seconds(2)))
            faults.append(Fault(at: start, action: .pause(host, for: stop)))
            start = start + .milliseconds(5)
            end = start + stop + random.duration(in: .milliseconds(50)...(.seconds(1)))
        }
        guard start < self.healAt else { return [] }
        // Above all numbers of the plan. Of two such cuts of one host the first to heal ends both.
        let number = self.cuts + 1 + host
        let alone = HostSet([host], of: self.hosts)
        let cuts = [
            Cut(fault: number, from: alone, to: alone.complement),
            Cut(fault: number, from: alone.complement, to: alone),
        ]
        return faults + [Fault(at: start, action: .cut(cuts)), Fault(at: end, action: .heal(number))]
    }

    private mutating func planMassRestart() {
        let start = self.moment()
        for host in 0..<self.hosts {
            let down = start + self.random.duration(in: .zero...(.milliseconds(200)))
            self.add(self.random.below(2) == 0 ? .kill(host) : .powerOff(host), at: down)
            self.add(.start(host), at: down + self.random.duration(in: .milliseconds(1)...(.seconds(2))))
        }
    }

    private mutating func planCut(_ kind: ConsensusFault) {
        self.cuts += 1
        let start = self.moment()
        let end = start + self.random.duration(in: .milliseconds(300)...(.seconds(8)))
        var cuts: [Cut] = []
        if kind == .partial {
            for host in 0..<self.hosts {
                let other = (host + 1) % self.hosts
                let (one, two) = (HostSet([host], of: self.hosts), HostSet([other], of: self.hosts))
                guard self.random.below(2) == 0 else { continue }
                cuts += [Cut(fault: self.cuts, from: one, to: two), Cut(fault: self.cuts, from: two, to: one)]
            }
        } else {
            let side = self.random.distinct(1 + self.random.below(max(1, self.hosts / 2)), below: self.hosts)
            let inside = HostSet(side, of: self.hosts)
            cuts = [Cut(fault: self.cuts, from: inside, to: inside.complement)]
            if kind == .partition { cuts.append(Cut(fault: self.cuts, from: inside.complement, to: inside)) }
        }
        self.add(.cut(cuts), at: start)
        self.add(.heal(self.cuts), at: end)
    }

    private mutating func takeDown(_ host: Int, _ action: Action) {
        let down = self.moment()
        self.add(.powerOff(host), at: down)
        self.diskLoss = down
        self.add(action, at: down + .microseconds(1))
        self.add(.start(host), at: down + self.random.duration(in: .milliseconds(1)...(.seconds(2))))
    }

    /// Copied, started anew, and some time later brought back.
    private mutating func planRestore(_ host: Int) {
        let third = (self.healAt - ConsensusScenario.warm) / 3
        let copied = ConsensusScenario.warm + self.random.duration(in: .zero...third)
        self.add(.copyDisk(host), at: copied)
        let restarted = copied + self.random.duration(in: .zero...(third / 2))
        self.add(.powerOff(host), at: restarted)
        self.add(.start(host), at: restarted + .milliseconds(10))
        let restored = restarted + third / 4 + self.random.duration(in: .zero...third)
        self.add(.powerOff(host), at: restored)
        self.diskLoss = restored
        self.add(.restore(host), at: restored + .microseconds(1))
        self.add(.start(host), at: restored + .milliseconds(10))
    }

    private mutating func add(_ action: Action, at time: VirtualTime) {
        self.faults.append(Fault(at: time, action: action))
    }

    private mutating func moment() -> VirtualTime {
        ConsensusScenario.warm + self.random.duration(in: .zero...(self.healAt - ConsensusScenario.warm))
    }

    private mutating func interval() -> (VirtualTime, VirtualTime) {
        let (one, other) = (self.moment(), self.moment())
        return (min(one, other), max(one, other) + .milliseconds(1))
    }
}
