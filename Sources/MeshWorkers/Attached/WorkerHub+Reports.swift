internal import DequeModule
public import MeshAPI
public import MeshCore
internal import Synchronization

// How nodes tell each other of their workers.
extension WorkerHub: MeshService {
    /// A node that has workers or waiters repeats its report this often.
    private static let reportPeriod = Duration.seconds(1)
    private static let reportLife = Duration.seconds(15)
    /// Between two reports.
    private static let reportPause = Duration.milliseconds(5)

    public var name: String { "workers" }

    public func receive(notice: [UInt8]) {}

    /// An empty request asks for this node's report. Any other is the report of the sender.
    public func answer(_ request: [UInt8]) async -> [UInt8] {
        guard !request.isEmpty else { return self.report() }
        self.take(report: request)
        return []
    }

    /// Learns the workers of these members now, and not with their next reports. Older members answer with nothing.
    public func fetchReports(of nodes: [NodeID]) async {
        await withDiscardingTaskGroup { group in
            for node in nodes {
                group.addTask {
                    let report = try? await self.mesh.request([], of: self.name, on: node, timeout: .seconds(1))
                    self.take(report: report ?? [])
                }
            }
        }
    }

    private func take(report bytes: [UInt8]) {
        guard let report = try? JSON.decode(WorkerReport.self, from: bytes), let node = NodeID(report.node) else {
            return
        }
        self.change { table in
            if let known = table.remote[node]?.report, known.boot == report.boot, known.sequence > report.sequence {
                return
            }
            table.remote[node] = WorkerTable.Remote(report: report, received: .now)
        }
        self.noteDeaths()
    }

    /// Sends reports, forgets those of lost nodes, and sends workers away from a node that is draining.
    public func run() async {
        await withDiscardingTaskGroup { group in
            var (reported, lastSent, lastActive) = (
                self.news.version, ContinuousClock.now, ContinuousClock.Instant?.none
            )
            var members = self.mesh.members
            while (try? await self.news.wait(after: reported)) != nil {
                let (version, current) = (self.news.version, self.mesh.members)
                self.forgetNodes(except: current)
                if self.mesh.isDraining { self.sendAway() }
                for connection in self.state.withLock({ Array($0.connections.values) }) { connection.checkPulse() }
                if self.state.withLock({ !$0.table.local.isEmpty }) || !self.waitingHere.isEmpty { lastActive = .now }
                // Empty reports go on for a moment, in case the first one is lost.
                let isActive = lastActive.map { .now - $0 < Self.reportPeriod * 3 } ?? false
                if version != reported || isActive && (current != members || .now - lastSent >= Self.reportPeriod) {
                    group.addTask { await self.broadcast() }
                    lastSent = .now
                    try? await Task.sleep(for: Self.reportPause)
                }
                (reported, members) = (version, current)
            }
        }
    }

    private func report() -> [UInt8] {
        let waiting = self.waitingHere
        return JSON.encode(
            self.state.withLock { state in
                state.sequence += 1
                return WorkerReport(
                    node: self.mesh.localNode.description, boot: self.boot, sequence: state.sequence,
                    workers: Array(state.table.local.values), departed: state.table.departed,
                    waiting: waiting)
            })
    }

    /// Returns when every member has the report, or after a second.
    func broadcast() async {
        let report = self.report()
        await withDiscardingTaskGroup { group in
            for node in self.mesh.members where node != self.mesh.localNode {
                group.addTask {
                    _ = try? await self.mesh.request(report, of: self.name, on: node, timeout: .seconds(1))
                }
            }
        }
    }

    /// Wakes those who may choose another route now.
    func noteRoster() {
        let waiters = self.state.withLock { state -> [Signal]? in
            let roster = Dictionary(state.table.all.filter { !$0.draining }.map { ($0.instance, $0.inactive) }) { $1 }
            guard exchange(&state.roster, with: roster) != roster else { return nil }
            return state.table.waiters.values.flatMap { $0.map(\.signal) }
        }
        guard let waiters else { return }
        for signal in waiters + [self.rosterChanges] { signal.fire() }
    }

    /// Reports each agent whose last worker has gone since the previous call.
    func noteDeaths() {
        self.noteRoster()
        let (deaths, onDeath) = self.state.withLock { state in
            let before = state.served
            state.served = [:]
            for worker in state.table.all { for agent in worker.agents { state.served[agent] = worker } }
            let departed = state.table.departed + state.table.remote.values.flatMap(\.report.departed)
            let deaths = before.filter { state.served[$0.key] == nil }.map { agent, worker in
                let last = departed.last { $0.instance == worker.instance } ?? worker
                return Death(agent: agent, instance: worker.instance, wasGraceful: last.draining)
            }
            return (deaths, state.onDeath)
        }
        for death in deaths { onDeath?(death) }
    }

    private func forgetNodes(except members: [NodeID]) {
        let hasChanged = self.state.withLock { state in
            let count = state.table.remote.count
            state.table.remote = state.table.remote.filter {
                members.contains($0.key) && .now - $0.value.received < Self.reportLife
            }
            return state.table.remote.count < count
        }
        if hasChanged { self.noteDeaths() }
    }

    private func sendAway() {
        let (connections, waiters) = self.state.withLock {
            (Array($0.connections.values), $0.table.waiters.values.flatMap { $0.map(\.signal) })
        }
        for connection in connections { connection.sendAway() }
        for signal in waiters { signal.fire() }
    }
}
