internal import DequeModule
public import MeshAPI
public import MeshCore
internal import MeshPlacement
internal import Synchronization

// How nodes tell each other of their workers. A change of the workers goes to every member until that has acknowledged
// it. A change of their load goes at once to the members that wait for them, and otherwise once a second.
extension WorkerHub: MeshService {
    /// Between two rounds of messages.
    private static let reportPause = Duration.milliseconds(5)
    private static let acknowledgement = Array("true".utf8)

    public var name: String { "workers" }

    public func receive(notice: [UInt8]) {}

    /// An empty request asks for this node's report. Any other has the sender's report, an update of it, or suspects.
    public func answer(_ request: [UInt8]) async -> [UInt8] {
        guard !request.isEmpty else { return JSON.encode(self.unacknowledgedReport()) }
        if self.take(suspects: request) { return Self.acknowledgement }
        return self.take(update: request) ?? self.take(report: request) ? Self.acknowledgement : []
    }

    /// Learns the workers of these members now, and not with their next reports.
    public func fetchReports(of nodes: [NodeID]) async {
        await withDiscardingTaskGroup { group in
            for node in nodes { group.addTask { _ = self.take(report: await self.ask(node, [])) } }
        }
    }

    /// Empty if the member does not answer.
    private func ask(_ node: NodeID, _ request: [UInt8]) async -> [UInt8] {
        (try? await self.mesh.request(request, of: self.name, on: node, timeout: .seconds(1))) ?? []
    }

    private func take(report bytes: [UInt8]) -> Bool {
        guard let report = try? JSON.decode(WorkerReport.self, from: bytes), let node = NodeID(report.node) else {
            return false
        }
        if !report.isBlank { self.state.withLock { $0.isSilent = false } }
        self.change { table in
            if let known = table.remote[node]?.report, known.boot == report.boot, known.sequence > report.sequence {
                return
            }
            table.remote[node] = WorkerTable.Remote(report: report, received: .now)
        }
        self.noteDeaths()
        return true
    }

    /// Nil if these bytes are no update, and false if this node lacks the report that it belongs to.
    private func take(update bytes: [UInt8]) -> Bool? {
        guard let update = try? JSON.decode(WorkerLoad.Update.self, from: bytes), let node = NodeID(update.node) else {
            return nil
        }
        var isTaken = false
        self.change { table in
            guard var report = table.remote[node]?.report, report.apply(update) else { return }
            (table.remote[node], isTaken) = (WorkerTable.Remote(report: report, received: .now), true)
        }
        return isTaken
    }

    /// Sends reports, forgets those of lost nodes, and sends workers away from a node that is draining.
    public func run() async {
        await withDiscardingTaskGroup { group in
            var reported = self.news.version
            while (try? await self.news.wait(after: reported)) != nil {
                let version = self.news.version
                let members = self.mesh.members
                let hasNews = exchange(&reported, with: version) != version
                self.forgetNodes(except: members)
                if self.mesh.isDraining { self.sendAway() }
                for connection in self.state.withLock({ Array($0.connections.values) }) {
                    connection.checkPulse()
                    connection.checkStandby()
                }
                self.wakeUnserved(isRosterNew: false)
                for request in self.takeSuspectNews() {
                    for node in members where node != self.mesh.localNode {
                        group.addTask { _ = await self.ask(node, request) }
                    }
                }
                let report = self.report()
                for (node, errand) in self.errands(for: report, among: members) {
                    group.addTask { await self.perform(errand, with: report, at: node) }
                }
                if hasNews { try? await Task.sleep(for: Self.reportPause) }
            }
        }
    }

    private func errands(for report: WorkerReport, among members: [NodeID]) -> [(NodeID, ReportPeer.Errand)] {
        let others = members.filter { $0 != self.mesh.localNode }
        return self.state.withLock { state in
            // Blank reports would open a stream between every two members of a mass join.
            guard !state.isSilent else { return [] }
            return others.compactMap { node in
                var peer = state.peers[node] ?? ReportPeer()
                defer { state.peers[node] = peer }
                guard let errand = peer.errand(for: report, knowing: state.table.remote[node]) else { return nil }
                peer.isBusy = true
                peer.lastErrand = .now
                if errand != .fetchReport { peer.awaitsLoad = false }
                return (node, errand)
            }
        }
    }

    private func perform(_ errand: ReportPeer.Errand, with report: WorkerReport, at node: NodeID) async {
        let isDone =
            switch errand {
            case .fetchReport: self.take(report: await self.ask(node, []))
            case .sendReport: await self.ask(node, JSON.encode(report)) == Self.acknowledgement
            case .sendLoad: await self.ask(node, JSON.encode(report.update)) == Self.acknowledgement
            }
        let owesMore = self.state.withLock { state in
            guard var peer = state.peers[node] else { return false }
            peer.isBusy = false
            peer.hasFailed = !isDone
            if errand != .fetchReport { peer.told = isDone ? report : nil }
            state.peers[node] = peer
            return peer.errand(for: state.report ?? report, knowing: state.table.remote[node]) != nil
        }
        if owesMore { self.news.fire() }
    }

    private func report() -> WorkerReport {
        let waiting = self.waitingHere
        let node = self.mesh.localNode.description
        return self.state.withLock { state in
            var report = WorkerReport(
                node: node, boot: self.boot, sequence: (state.report?.sequence ?? 0) + 1,
                workers: state.table.local.sorted { $0.key < $1.key }.map(\.value), departed: state.table.departed,
                waiting: waiting)
            report.roster = state.report.map(report.hasRoster) == true ? state.report?.roster : report.sequence
            state.report = report
            if !report.isBlank { state.isSilent = false }
            return report
        }
    }

    /// A member that gets it no longer has the load that it was told last, so it is told again.
    private func unacknowledgedReport() -> WorkerReport {
        let report = self.report()
        self.state.withLock { state in
            for (node, peer) in state.peers where peer.isBusy || peer.told?.load != report.load {
                state.peers[node]?.awaitsLoad = true
            }
        }
        return report
    }

    /// Returns when every member has the report, or after a second.
    func broadcast() async {
        let report = JSON.encode(self.unacknowledgedReport())
        await withDiscardingTaskGroup { group in
            for node in self.mesh.members where node != self.mesh.localNode {
                group.addTask { _ = await self.ask(node, report) }
            }
        }
    }

    /// Wakes those who may choose another route now.
    func noteRoster() {
        let waiters = self.state.withLock { state -> [Signal]? in
            let workers = state.table.all.filter { !$0.draining }
            // A worker is announced before it takes actors.
            let roster = Dictionary(
                workers.map { ($0.instance, ($0.retired == true ? $0.agents : $0.inactive) + $0.actors) }
            ) { $1 }
            guard exchange(&state.roster, with: roster) != roster else { return nil }
            return state.table.waiters.values.flatMap { $0.map(\.signal) }
        }
        guard let waiters else { return }
        for signal in waiters + [self.rosterChanges] { signal.fire() }
        self.wakeUnserved(isRosterNew: true)
        self.reconsiderBacklogs()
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
            state.peers = state.peers.filter { members.contains($0.key) }
            state.table.remote = state.table.remote.filter { members.contains($0.key) }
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

extension WorkerReport {
    /// It says no more than the absence of a report.
    fileprivate var isBlank: Bool { self.workers.isEmpty && self.departed.isEmpty && self.waiting.isEmpty }
}
