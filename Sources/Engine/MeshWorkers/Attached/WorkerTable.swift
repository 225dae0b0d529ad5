internal import DequeModule
internal import MeshAPI
internal import MeshCore

/// The workers that one node knows of, and the executions that wait there for one, in the order of their arrival.
struct WorkerTable {
    /// Where an execution may begin. A local worker's slot is taken; another node may still refuse.
    enum Grant: Sendable {
        case local(connection: Int)
        case remote(NodeID, instance: String)
    }

    struct Waiter {
        var number: Int
        var signal: Signal
    }

    struct Remote {
        var report: WorkerReport
        var received: ContinuousClock.Instant
        /// This node has changed the report by a guess, which its sender does not know of.
        var isGuessed = false
    }

    /// By the number of their connection.
    var local: [Int: WorkerView] = [:]
    var departed: [WorkerView] = []
    var remote: [NodeID: Remote] = [:]
    var waiters: [WorkerTarget: Deque<Waiter>] = [:]
    /// By the number of the waiter, until it has woken.
    var grants: [Int: Grant] = [:]
    /// For choices among other nodes. The simulation sets its seed.
    var random = RandomSource(seed: .random(in: 0 ... .max))
    /// The connection that was chosen last, so that idle workers take turns.
    private var lastChosen = 0

    var all: [WorkerView] { Array(self.local.values) + self.remote.values.flatMap(\.report.workers) }

    /// Whether that node has executions that wait for one of this node's workers, and that has room.
    func isWanted(by remote: Remote) -> Bool {
        remote.report.waiting.keys.contains { target in self.local.values.contains { $0.hasRoom(for: target) } }
    }

    /// Takes a slot of the least busy worker on this node.
    mutating func takeLocal(_ target: WorkerTarget) -> Int? {
        let last = self.lastChosen
        func rank(_ entry: (key: Int, value: WorkerView)) -> (Int, Int, Int) {
            let load = target.isActor ? entry.value.activations : entry.value.busy * 1_000 / entry.value.slots
            return (load, entry.key > last ? 0 : 1, entry.key)
        }
        guard let chosen = self.local.filter({ $0.value.hasRoom(for: target) }).min(by: { rank($0) < rank($1) })
        else { return nil }
        self.local[chosen.key]?.count(target, 1)
        self.lastChosen = chosen.key
        return chosen.key
    }

    mutating func take(_ target: WorkerTarget) -> Grant? {
        if let connection = self.takeLocal(target) { return .local(connection: connection) }
        let candidates = self.remoteWorkers { $0.hasRoom(for: target) }
        guard let (node, worker) = candidates.randomElement(using: &self.random) else { return nil }
        self.change(worker.instance, on: node) { $0.count(target, 1) }
        return .remote(node, instance: worker.instance)
    }

    mutating func release(_ grant: Grant, of target: WorkerTarget) {
        switch grant {
        case .local(let connection): self.local[connection]?.count(target, -1)
        case .remote(let node, let instance): self.change(instance, on: node) { $0.count(target, -1) }
        }
    }

    /// A node has refused or cannot be reached. Its workers count as full until its next report.
    mutating func markFull(_ node: NodeID, for target: WorkerTarget) {
        for worker in self.remote[node]?.report.workers ?? [] where worker.serves(target) {
            self.change(worker.instance, on: node) { worker in
                switch (target.isActor, target.suspicion) {
                case (false, _): worker.busy = worker.slots
                case (true, 0): worker.draining = true
                case (true, _): worker.suspicion = AgentRoute.suspicionMax
                }
            }
            // An update of its load would not take that back, so none fits any more.
            if target.isActor { self.remote[node]?.report.roster = nil }
        }
    }

    /// Gives free slots to the waiters that came first, and returns their signals.
    mutating func dispatch() -> [Signal] {
        var woken = [Signal]()
        var full = Set<WorkerTarget>()
        while let (target, waiter) = self.firstWaiter(except: full) {
            guard let grant = self.take(target) else {
                full.insert(target)
                continue
            }
            self.remove(waiter.number, from: target)
            self.grants[waiter.number] = grant
            woken.append(waiter.signal)
        }
        return woken
    }

    mutating func remove(_ number: Int, from target: WorkerTarget) {
        guard let index = self.waiters[target]?.firstIndex(where: { $0.number == number }) else { return }
        self.waiters[target]?.remove(at: index)
        if self.waiters[target]?.isEmpty == true { self.waiters[target] = nil }
    }

    func remoteWorkers(where isWanted: (WorkerView) -> Bool) -> [(node: NodeID, worker: WorkerView)] {
        self.remote.flatMap { node, remote in remote.report.workers.filter(isWanted).map { (node, $0) } }
    }

    private func firstWaiter(except full: Set<WorkerTarget>) -> (WorkerTarget, Waiter)? {
        self.waiters.compactMap { target, queue in full.contains(target) ? nil : queue.first.map { (target, $0) } }
            .min { $0.1.number < $1.1.number }
    }

    func worker(_ instance: String, on node: NodeID) -> WorkerView? {
        self.remote[node]?.report.workers.first { $0.instance == instance }
    }

    mutating func change(_ instance: String, on node: NodeID, _ body: (inout WorkerView) -> Void) {
        guard var remote = self.remote[node],
            let index = remote.report.workers.firstIndex(where: { $0.instance == instance })
        else { return }
        body(&remote.report.workers[index])
        remote.isGuessed = true
        self.remote[node] = remote
    }
}
