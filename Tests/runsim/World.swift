import MeshCore
import MeshStore
import Synchronization

@testable import MeshEngine
@testable import MeshJournal
@testable import MeshServices

/// The nodes and workers of one seed, the network between them, and the faults that befall them.
final class World: @unchecked Sendable {
    /// Who takes part in a seed.
    enum Cast {
        case nodes
        case workers
        /// Workers that begin a step with an undo under a grant, where a fault may lose it. So these seeds have no faults.
        case oldWorkers
    }

    private enum Fault: CaseIterable {
        case freeze, crash, election, brokenLink, refusal, falseSuspicion, drain, slowDisk, clockJump
    }

    /// In milliseconds: the network is reliable from then on.
    private static let faultsEnd = 12_000

    let flaw: Flaw?
    let cast: Cast
    /// The workers announce the feature `retries`.
    let hasRetries: Bool
    /// The mesh still has a member of the last release.
    let isUpgrading: Bool
    /// Their checks are off.
    let ignored: [Promise]
    private(set) var settings = AgentSettings()
    private(set) var nodes: [SimulatedNode] = []
    private(set) var workers: [SimulatedWorker] = []
    /// The nodes that gossip takes for dead.
    private(set) var suspects: [Int] = []
    private(set) var isOver = false
    private(set) lazy var partitions = Partitions(in: self)
    private(set) lazy var workload = Workload(in: self)
    private(set) lazy var scenario: any Scenario =
        switch self.subject {
        case .retries: BillingScenario(in: self)
        case .tries: PaymentScenario(in: self)
        case .programs, .conversations: self.conversation.map { ConversationScenario($0, in: self) } ?? self.workload
        }
    private(set) lazy var checks = Checks(in: self)
    private(set) lazy var longRequests = LongRequests(in: self)
    private var brokenLinks: [[Int]] = []
    private var percent = (lost: 0, doubled: 0, late: 0)
    private var slowDisks = 0
    private var lives = 0
    private var kinds: [Fault] = []
    private var ambushes = 0
    let subject: Subject
    /// Nil unless the seed generates a conversation.
    private let conversation: ConversationScenario.Kind?
    private let narrates: Bool
    private let scheduler = Scheduler.shared

    init(_ subject: Subject, seed: UInt64, flaw: Flaw? = nil, ignoring: [Promise] = [], narrates: Bool = false) {
        (self.subject, self.flaw, self.ignored, self.narrates) = (subject, flaw, ignoring, narrates)
        let scheduler = self.scheduler
        scheduler.reset(seed: seed)
        let cast = scheduler.pick([Cast.nodes, .nodes, .nodes, .nodes, .workers, .workers, .workers, .oldWorkers])
        let kinds = ConversationScenario.Kind.allCases
        self.conversation = subject == .conversations ? kinds[Int(seed) % kinds.count] : nil
        self.cast =
            subject == .retries || subject == .tries
            ? .workers : self.conversation.map { $0 == .yaml ? .nodes : .workers } ?? flaw?.cast ?? cast
        let isOld = self.cast == .oldWorkers || self.conversation == .oldWorker || seed % 5 == 1
        self.hasRetries = subject == .retries || subject == .tries || !isOld
        self.isUpgrading = subject == .tries && seed % 4 == 0
        Chance.seeded.withLock { $0 = RandomSource(seed: ~seed) }
        self.settings.activationsMax = scheduler.pick([1, 2, 100])
        self.settings.commandsMax = scheduler.pick([2, 64])
        self.settings.parkAfter = .milliseconds(scheduler.pick([200, 2_000]))
        // Replays then read every value again, and children wait for their turns.
        if self.settings.commandsMax == 2 { (self.settings.keptValueBytes, self.settings.childStartsMax) = (0, 1) }
        self.settings.leader = { [weak self] in self?.partitions.leader(of: $0).localNode }
        self.nodes = (0..<3).map(self.start)
        for partition in self.partitions.all { self.partitions.elect(scheduler.pick(self.nodes), in: partition) }
        if self.cast != .nodes { self.workers = (0..<scheduler.draw(1...2)).map { SimulatedWorker($0, in: self) } }
        // The other subjects have further faults among their actions.
        if subject == .programs ? self.cast != .oldWorkers : scheduler.chance(50) { self.planFaults() }
        self.scenario.begin()
    }

    private func planFaults() {
        let scheduler = self.scheduler
        self.percent = (scheduler.pick([0, 0, 3, 15]), scheduler.pick([0, 10]), scheduler.pick([0, 0, 3, 15]))
        // Half of the kinds are left out of each seed, since some faults hide the effects of others.
        self.kinds = Fault.allCases.filter { _ in scheduler.chance(50) } + [.freeze]
        // A rewind tells by the time of its creation whether it has removed a run.
        if self.conversation != nil { self.kinds.removeAll { $0 == .clockJump } }
        self.ambushes = scheduler.draw(0...6)
        for _ in 0..<scheduler.draw(1...6) {
            scheduler.after(scheduler.draw(0...scheduler.pick([3_000, Self.faultsEnd]))) {
                self.inflict(on: scheduler.pick(self.nodes))
            }
        }
        for worker in self.workers { worker.planFaults(within: Self.faultsEnd) }
        scheduler.after(Self.faultsEnd) { self.percent = (0, 0, 0) }
    }

    func run() -> Violation? {
        self.finishIfSettled()
        while !self.isOver, self.checks.violation == nil, self.scheduler.step() {}
        let violation = self.checks.violation
        self.isOver = true
        for node in self.nodes { node.crash() }
        while self.scheduler.step() {}
        return violation
    }

    private func finishIfSettled() {
        guard !self.isOver else { return }
        self.isOver = self.scenario.judgeIfSettled()
        if !self.isOver { self.scheduler.after(500) { self.finishIfSettled() } }
    }

    func note(_ line: @autoclosure () -> String) {
        if self.narrates, !self.isOver { print(self.scheduler.now / 1_000, line()) }
    }

    var latency: Int { self.scheduler.draw(self.scheduler.chance(self.percent.late) ? 0...6_000 : 0...3) }
    var doublesMessages: Bool { self.percent.doubled > 0 }
    var commitTime: Int { self.scheduler.draw(self.slowDisks > 0 ? 0...3_000 : 0...10) }

    func areLinked(_ one: SimulatedNode, _ other: SimulatedNode) -> Bool {
        !self.brokenLinks.contains { $0.contains(one.index) && $0.contains(other.index) }
    }

    func send(from sender: SimulatedNode, to receiver: SimulatedNode, _ arrive: @escaping () -> Void) {
        guard sender.engine != nil else { return }
        let deliver = { if receiver.engine != nil { arrive() } }
        guard sender !== receiver else { return self.scheduler.after(0, on: receiver, deliver) }
        guard !self.brokenLinks.contains([sender.index, receiver.index]), !self.scheduler.chance(self.percent.lost)
        else { return }
        self.scheduler.after(self.latency, on: receiver, deliver)
        if self.scheduler.chance(self.percent.doubled) {
            self.scheduler.after(self.scheduler.draw(0...3_000), on: receiver, deliver)
        }
    }

    // MARK: Faults

    private func start(_ index: Int) -> SimulatedNode {
        self.lives += 1
        return SimulatedNode(index, life: self.lives, in: self)
    }

    /// Faults at random times seldom hit a request in flight, so some hit the node that has just sent or received one.
    func ambush(_ node: SimulatedNode) {
        guard self.ambushes > 0, self.scheduler.chance(5) else { return }
        self.ambushes -= 1
        self.scheduler.after(self.scheduler.draw(0...10)) { self.inflict(on: node) }
    }

    /// Hits a worker or a node that is executing a run, if there is one.
    func strike() {
        if let worker = self.workers.first(where: \.isBusy), self.scheduler.chance(50) { return worker.strike() }
        let busy = self.nodes.filter { $0.engine?.tokens.withLock { $0.isEmpty } == false }
        self.inflict(
            oneOf: [.crash, .crash, .freeze, .refusal], on: self.scheduler.pick(busy.isEmpty ? self.nodes : busy))
    }

    private func inflict(on node: SimulatedNode) { self.inflict(oneOf: self.kinds, on: node) }

    private func inflict(oneOf kinds: [Fault], on node: SimulatedNode) {
        let scheduler = self.scheduler
        let (fault, length) = (
            scheduler.pick(kinds), scheduler.draw(100...scheduler.pick([2_000, 6_000, 14_000]))
        )
        guard node.engine != nil else { return }
        self.note("! \(fault) n\(node.index) for \(length) ms")
        switch fault {
        case .freeze:
            node.thaw = max(node.thaw, scheduler.now + 1_000 * Int64(length))
            self.miss(node, for: length)
        case .crash:
            node.crash()
            self.miss(node, for: length)
            scheduler.after(length) { if !self.isOver { self.nodes[node.index] = self.start(node.index) } }
        case .election: if node.isRunning { self.partitions.elect(node, in: scheduler.pick(self.partitions.all)) }
        case .brokenLink:
            let link = [node.index, (node.index + scheduler.draw(1...2)) % 3]
            let directions = scheduler.chance(50) ? [link] : [link, link.reversed()]
            self.brokenLinks += directions
            self.longRequests.reset { $0.allSatisfy(link.contains) }
            scheduler.after(length) { self.brokenLinks.removeAll(where: directions.contains) }
            if scheduler.chance(50) { self.suspect(node, for: length) }
        case .refusal:
            node.refusesRequests = true
            self.longRequests.reset { $0.contains(node.index) }
            scheduler.after(length) { node.refusesRequests = false }
            self.suspect(node, for: length)
        case .falseSuspicion: self.suspect(node, for: length)
        case .drain:
            node.isDraining = true
            scheduler.after(length) { node.isDraining = false }
        case .slowDisk:
            self.slowDisks += 1
            scheduler.after(length) { self.slowDisks -= 1 }
        case .clockJump:
            // One wrong clock does not move the agreed time (`ClockAgreementTests`), so this sets all of them.
            self.checks.hasClockJumped = true
            scheduler.epoch += Int64(scheduler.pick([-length, 3 * length]))
            self.partitions.clockChanged()
        }
    }

    private func suspect(_ node: SimulatedNode, for length: Int) {
        self.suspects.append(node.index)
        self.scheduler.after(length) { self.suspects.removeAll { $0 == node.index } }
    }

    /// Gossip and Raft each notice a silent node in their own time.
    private func miss(_ node: SimulatedNode, for length: Int) {
        let detection = self.scheduler.draw(500...5_000)
        if detection < length { self.scheduler.after(detection) { self.suspect(node, for: length - detection) } }
        for partition in self.partitions.all { self.replace(node, in: partition) }
    }

    private func replace(_ node: SimulatedNode, in partition: Partition) {
        self.scheduler.after(self.scheduler.draw(200...1_500)) {
            guard node.leads(partition), !node.isRunning, !self.isOver else { return }
            let candidate = self.scheduler.pick(self.nodes)
            if candidate.isRunning {
                self.partitions.elect(candidate, in: partition)
            } else {
                self.replace(node, in: partition)
            }
        }
    }
}
