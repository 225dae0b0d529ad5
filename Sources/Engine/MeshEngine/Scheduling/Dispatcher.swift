internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

/// Finds attempts for the runs of the partitions that this node leads.
///
/// Run actors report each change of their `RunWork` in a notice, and a new leader reads it from the partition's keys. One
/// task for each queue offers its runs to nodes. The run actor decides every claim, so outdated knowledge does no harm.
struct Dispatcher: MeshService {
    final class Shared: Sendable {
        struct State {
            var backlog = Backlog()
            /// The queues that have a task.
            var pumping: Set<RunWork.Queue> = []
            /// The partitions whose keys were read, with their terms.
            var led: [Partition: UInt64] = [:]
            /// The nodes that are being asked about their attempts, and since when some have not answered.
            var asking: Set<NodeID> = []
            var silent: [NodeID: ContinuousClock.Instant] = [:]
            var isLookingForCycles = false
            /// When this node first saw each worker that is attached, by its instance.
            var arrivals: [String: UInt64] = [:]
            /// The `Gate.signature` with which each agent's runs were last compared, and the agents for which that goes on.
            var reviewed: [String: String?] = [:]
            var reviewing: Set<String> = []
            /// The agents that the gauge of stalled runs has counted.
            var stalledAgents: Set<String> = []
        }

        let state = Mutex(State())
    }

    static let name = "run-dispatcher"
    /// After no node has taken a run.
    private static let pause = Duration.milliseconds(100)
    /// Nodes that are asked for a run before it waits for the best one.
    private static let hostsMax = 3
    /// Partitions are suggested only while an agent's backlog is below their share divided by this.
    private static let shortBacklogDivisor = 16.0

    let engine: Engine

    var name: String { Self.name }
    var shared: Shared { self.engine.dispatching }

    /// The body of the notice for a change of a run's work.
    static func notice(of run: String, work: [UInt8]?) -> [UInt8] { Array(run.utf8) + [0x0A] + (work ?? []) }

    func answer(_ request: [UInt8]) async -> [UInt8] {
        await LimitReview(engine: self.engine).answer(request)
        return []
    }

    func receive(notice: [UInt8]) {
        guard let end = notice.firstIndex(of: 0x0A) else { return }
        let run = String(decoding: notice[..<end], as: UTF8.self)
        let rest = notice[(end + 1)...]
        let work = rest.isEmpty ? nil : try? JSON.decode(RunWork.self, from: rest)
        let partition = self.engine.mesh.placement.partition(of: SystemPath.run(run))
        self.change(work?.queue) { $0.set(work, of: run, in: partition, at: wallClock()) }
    }

    /// Whether runs wait here for an attempt, which a new run must not overtake.
    func has(_ queue: RunWork.Queue) -> Bool { self.shared.state.withLock { $0.backlog.has(queue) } }

    /// Whether this node holds its share of the agent's backlog. Runs spread evenly over the partitions.
    func isFull(for agent: String) -> Bool {
        let (count, led) = self.shared.state.withLock { ($0.backlog.waiting[agent] ?? 0, max(1, $0.led.count)) }
        return Double(count) >= self.backlogShare(ofPartitions: led)
    }

    /// The partitions that this node leads. Empty if it leads all, or if the agent's backlog grows and must spread.
    func partitionsToSuggest(for agent: String) -> [Partition] {
        let (count, led) = self.shared.state.withLock { ($0.backlog.waiting[agent] ?? 0, $0.led) }
        let isWorthIt =
            led.count < self.engine.mesh.placement.partitions
            && Double(count) < self.backlogShare(ofPartitions: led.count) / Self.shortBacklogDivisor
        return isWorthIt ? Array(led.keys) : []
    }

    private func backlogShare(ofPartitions count: Int) -> Double {
        Double(self.engine.settings.backlogMax) * Double(count) / Double(self.engine.mesh.placement.partitions)
    }

    var waitingForWorkers: [WorkerTarget: Int] {
        let (agents, releases) = self.shared.state.withLock {
            ($0.backlog.waitingForWorker, $0.backlog.waitingForRelease)
        }
        var counts = Dictionary(uniqueKeysWithValues: agents.map { (WorkerTarget.agent($0), $1) })
        for (release, count) in releases { counts[.deployed(worker: release.description)] = count }
        return counts
    }

    /// Changes the backlog, and starts the queue's task if it has runs to offer.
    func change(_ queue: RunWork.Queue?, _ body: (inout Backlog) -> Void) {
        let isNew = self.shared.state.withLock { state in
            body(&state.backlog)
            guard let queue, state.backlog.has(queue) else { return false }
            return state.pumping.insert(queue).inserted
        }
        if isNew, let queue { self.engine.tasks.spawn { await self.pump(queue) } }
    }

    private func pump(_ queue: RunWork.Queue) async {
        while !Task.isCancelled {
            guard !self.engine.mesh.isPaused else {
                try? await Task.sleep(for: Self.pause)
                continue
            }
            if queue.needsWorker { await self.refuseIfUnavailable(queue) }
            let next = self.shared.state.withLock { state in
                let next = state.backlog.next(in: queue)
                if next == nil { state.pumping.remove(queue) }
                return next
            }
            guard let (run, entry) = next else { return }
            guard entry.work.hasBegun || queue.need?.hasBegun == true || !self.engine.isPaused(queue.agent) else {
                self.change(nil) { $0.move(run, from: entry, to: .paused) }
                continue
            }
            let offer = Executor.Offer(
                run: run, agent: queue.agent, dispatch: entry.work.dispatch, needsWorker: entry.work.needsWorker,
                need: queue.need, priority: entry.work.priority)
            let isWanted: @Sendable () -> Bool = { self.isUnchanged(run, entry) && !self.isOvertaken(offer) }
            let host = await self.host(of: offer, isWanted: isWanted)
            self.change(nil) { $0.move(run, from: entry, to: host ?? .queued) }
            if host == nil, isWanted() { try? await Task.sleep(for: Self.pause) }
        }
    }

    /// A run with a higher priority has come to this node since the offer was made.
    func isOvertaken(_ offer: Executor.Offer) -> Bool {
        let queue = RunWork.Queue(agent: offer.agent, needsWorker: offer.needsWorker, need: offer.need)
        return self.shared.state.withLock { $0.backlog.has(queue, above: offer.priority) }
    }

    func isUnchanged(_ run: String, _ entry: Backlog.Entry) -> Bool {
        self.shared.state.withLock { $0.backlog.entries[run]?.work == entry.work }
    }

    /// Nil if no node has taken the offer.
    private func host(of offer: Executor.Offer, isWanted: @escaping @Sendable () -> Bool) async -> Backlog.Phase? {
        let executor = self.engine.executor
        let local = self.engine.mesh.localNode
        let route = offer.needsWorker ? self.engine.route(of: offer.agent, offer.need) : nil
        let hosts = await executor.byScratch(of: offer, executor.hosts(for: offer.run, of: offer.agent, route: route))
        for host in hosts.prefix(Self.hostsMax) {
            if let hosted = await executor.send(offer, to: host) { return hosted }
        }
        var offer = offer
        offer.waits = true
        guard let route else {
            guard let best = hosts.first else { return nil }
            return await executor.send(offer, to: best)
        }
        // All leaders wait at the worker's own node, where they take turns.
        let serving = self.engine.settings.isEphemeral ? [] : self.engine.workers?.nodes(serving: route) ?? []
        guard let host = serving.first, host != local else {
            let isTaken = await executor.acceptWithNextWorker(offer, keepsWaiting: isWanted)
            return isTaken ? .hosted(by: local, token: offer.token) : nil
        }
        return await withTaskGroup(of: Backlog.Phase?.self) { [offer] group in
            group.addTask { await executor.send(offer, to: host) }
            group.addTask {
                while isWanted(), self.engine.mesh.members.contains(host),
                    (try? await Task.sleep(for: .seconds(1))) != nil
                {}
                return nil
            }
            defer { group.cancelAll() }
            return await group.next() ?? nil
        }
    }

    /// Fails the runs that have not begun, if their agent is switched off or an ephemeral call finds no worker.
    private func refuseIfUnavailable(_ queue: RunWork.Queue) async {
        guard self.shared.state.withLock({ $0.backlog.waitingForWorker[queue.agent] != nil }),
            let error = self.engine.executor.unavailability(of: queue.agent)
        else { return }
        let refused = self.shared.state.withLock { state in
            state.backlog.entries.filter { $1.work.queue == queue && $1.phase == .queued && !$1.work.hasBegun }
        }
        for run in refused.keys {
            _ = try? await self.engine.actors.call(
                SystemPath.run(run), RunActor.Command.refused(error), as: Ignored.self)
        }
    }
}
