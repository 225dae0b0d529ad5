internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshRaft
internal import MeshRuntime

/// What befalls hosts, processes and disks.
extension ClusterSimulation: ReplicaSimulation {
    mutating func inflict(_ fault: ConsensusFaultPlan.Fault) {
        self.trace.record(self.now.nanoseconds, 9)
        if self.narrative.isOn { self.narrative.add("\(self.now) ! \(fault.action)") }
        switch fault.action {
        case .weather(let weather): self.network.weather = weather
        case .cut(let cuts): for cut in cuts { self.network.apply(cut) }
        case .heal(let number): self.network.heal(fault: number)
        case .pause(let host, let length): self.pause(host, for: length)
        case .terminate(let host): self.terminate(host)
        case .kill(let host): self.stop(host, losesUnsynced: false)
        case .powerOff(let host): self.stop(host, losesUnsynced: true)
        case .start(let host): self.startProcess(on: host)
        case .wipe(let host) where self.canLose(host):
            self.setUpAnew(host)
            self.checks.damaged(host)
        case .copyDisk(let host): self.hosts[host].copy = self.hosts[host].disk.copied
        case .restore(let host) where self.canLose(host): self.restore(host)
        case .loseSynced(let host) where self.canLose(host): self.loseSynced(host)
        case .wipe, .restore, .loseSynced: break
        case .slowDisk(let host, let isSlow): self.hosts[host].isSlow = isSlow
        case .reconfigure: self.reconfigure()
        case .transfer: self.transfer()
        case .hint(let host):
            for node in self.places.keys.sorted() where node != self.hosts[host].disk.id && self.random.below(2) == 0 {
                self.disconnected(node, on: host)
            }
        case .setClock(let host, let error): self.hosts[host].wallError = error
        case .loseLeaders: self.losesLeaders = true
        case .healAll:
            for host in self.hosts { host.process?.turns.fails = false }
            self.healAll()
        }
    }

    // MARK: Processes

    mutating func startProcess(on host: Int) {
        guard self.beginLife(of: host) else { return }
        let machine = self.hosts[host]
        let buggify = Buggify(self.points, until: machine.clock.reading(at: self.scenario.healAt))
        var setup = NodeSetup(self.scenario, self.plan, self.placement, buggify)
        setup.declinesReplicas = self.workstations.flagged.contains(host)
        if !setup.declinesReplicas { self.workstations.volunteers.insert(machine.disk.id) }
        let process = ClusterProcess(on: machine, at: host, setup, random: &self.random)
        process.turns.fails = self.now < self.scenario.healAt
        machine.process = process
        self.places[process.id] = host
        self.trace.record(self.now.nanoseconds, UInt64(host), 10, process.boot.epoch)
        self.recover(machine.disk.recovered(settings: setup.settings.raft), process, on: host)
        self.queue.schedule(
            .look(host, life: process.life),
            at: self.now + self.random.duration(in: .milliseconds(1)...(.milliseconds(100))))
    }

    private mutating func recover(_ found: [RecoveredGroup], _ process: ClusterProcess, on host: Int) {
        for case .replica(let replica) in found {
            self.checks.started(replica, group: Int(replica.group.number), on: host, at: self.now)
            if replica.lost != nil { self.counters.shortReplicas += 1 }
        }
        for (place, shard) in process.shards.enumerated() {
            let own = found.filter { process.executor(of: $0.group) == place + 1 }
            shard.recover(own, at: self.moment(on: host))
        }
        process.meta.recover(found.filter { $0.group == FirstGroups.meta }, at: self.moment(on: host))
        self.tellShards(.wake, on: host)
    }

    /// What `PartitionNode.shutdown` does one after the other, all at once.
    private mutating func terminate(_ host: Int) {
        guard self.isRunning(host), let process = self.hosts[host].process, !process.isStopping else { return }
        process.isStopping = true
        let grace = self.random.duration(in: .milliseconds(1)...(.milliseconds(1 << self.random.below(11))))
        for member in process.gossip.members where member.isAlive && member.id != process.id {
            self.tell(
                .placement(PlacementFrame.stopping(boot: process.boot.epoch).encoded()), to: member.id, from: host)
        }
        self.submit(meta: .drain, on: host)
        for report in process.shards.flatMap(\.reports) {
            self.submit(
                .drain(by: self.moment(on: host).now + grace, isLast: true), to: report.partition.group, on: host)
        }
        self.changeResidences(of: process) { residences, _, effects in residences.retire(into: &effects) }
        self.queue.schedule(.exit(host, life: process.life), at: self.now + grace)
    }

    mutating func exit(_ host: Int, life: UInt32) {
        guard let process = self.hosts[host].process, process.life == life else { return }
        if process.pausedUntil == nil {
            self.changeResidences(of: process) { residences, _, effects in residences.close(into: &effects) }
            self.tellShards(.stop, on: host)
            for executor in 0...process.shards.count { self.takeTurn(executor, on: host, life: life) }
        }
        self.stop(host, losesUnsynced: false)
        let time = self.now + self.random.duration(in: .milliseconds(1)...(.seconds(1)))
        self.queue.schedule(.fault(.init(at: time, action: .start(host))), at: time)
    }

    mutating func stop(_ host: Int, losesUnsynced: Bool) {
        guard let process = self.hosts[host].process else { return }
        self.trace.record(self.now.nanoseconds, UInt64(host), 11)
        self.hosts[host].process = nil
        let count = self.hosts[host].disk.unsyncedCount
        self.hosts[host].disk.lose(keeping: losesUnsynced ? self.random.below(count + 1) : count)
        // A kernel that lives ends the streams of its dead process.
        guard !losesUnsynced else { return }
        for other in self.hosts.indices where other != host && self.network.passes(.streams, from: host, to: other) {
            guard let life = self.hosts[other].process?.life else { continue }
            self.queue.schedule(.suspect(other, life: life, process.id), at: self.now + .milliseconds(1))
        }
    }

    /// A stream to that node has ended.
    mutating func disconnected(_ node: NodeID, on host: Int) {
        self.tellShards(.suspected(node), on: host)
        self.tellRouters(.disconnected(node), on: host)
    }

    // MARK: Disks

    /// No disk changes under a process: in a run made smaller, what ended it may be left out.
    private func canLose(_ host: Int) -> Bool { self.hosts[host].process == nil && self.isSpare(host) }

    /// Three voters survive the loss of one. A group that has not grown to three, as far as any of its voters knows, does not.
    func isSpare(_ host: Int) -> Bool {
        self.groups.allSatisfy { group in
            self.hosts[host].disk.image(of: group) == nil
                || self.hosts.allSatisfy { $0.disk.votersKnown(of: group).map { $0 >= 3 } ?? true }
        }
    }

    mutating func setUpAnew(_ host: Int) {
        self.counters.wipes += 1
        self.places[self.hosts[host].disk.id] = nil
        self.hosts[host].disk = HostDisk(
            id: NodeID(high: self.random.next(), low: self.random.next()), groups: self.groups.count)
        self.checks.setUpAnew(host)
    }

    private mutating func loseSynced(_ host: Int) {
        for group in self.hosts[host].disk.loseSynced() {
            self.checks.damaged(host)
            self.checks.lost(group, on: host)
        }
    }

    // MARK: Pauses

    mutating func scheduleResume(of host: Int, life: UInt32, at time: VirtualTime) {
        self.queue.schedule(.resume(host, life: life), at: time)
    }

    /// SIGCONT: timers are due and inputs wait, each on a stream of its own; the seed says which a thread looks at first.
    mutating func resume(_ host: Int, life: UInt32) {
        guard let process = self.hosts[host].process, process.life == life, process.pausedUntil == self.now else {
            return
        }
        process.pausedUntil = nil
        for event in exchange(&process.held, with: []) { self.queue.schedule(event, at: self.now + .microseconds(1)) }
        for router in process.routers.indices { self.arm(router: router, process, on: host) }
        for executor in process.executors.indices {
            process.executors[executor].isScheduled = false
            process.executors[executor].wakeAt = .distantFuture
            if self.random.below(2) == 0 { process.executors[executor].putRequestsFirst() }
            if self.random.below(2) == 0 { process.putWakeFirst(for: executor) }
        }
        for executor in process.executors.indices { self.submitWake(executor, on: host) }
    }
}
