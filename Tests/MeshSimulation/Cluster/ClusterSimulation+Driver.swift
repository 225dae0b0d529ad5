internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft
internal import MeshRuntime

/// What a daemon does around its shards: gives them turns, and does what these want.
extension ClusterSimulation {
    /// As in the production driver.
    private static var inlineRoundsMax: Int { 64 }

    // MARK: Turns

    mutating func submit(_ request: consuming PartitionRequest, to group: GroupID, on host: Int) {
        guard let executor = self.hosts[host].process?.executor(of: group) else { return }
        self.submit(.request(group, request), executor, on: host)
    }

    /// Nobody waits for its result.
    mutating func command(_ command: GroupCommand, _ group: GroupID, on host: Int) {
        guard let executor = self.hosts[host].process?.executor(of: group) else { return }
        self.submit(.command(0, group, command), executor, on: host)
    }

    /// - Parameter here: whoever brings it may take the turn.
    mutating func submit(_ input: consuming PartitionShard.Input, _ executor: Int, on host: Int, here: Bool = false) {
        guard executor != ClusterProcess.metaExecutor else {
            return self.submit(meta: input.forMeta, on: host, here: here)
        }
        guard let process = self.hosts[host].process else { return }
        process.executors[executor].inputs.append(input)
        self.schedule(executor, on: host, process, here: here)
    }

    mutating func submit(meta input: MetaShard.Input, on host: Int, here: Bool = false) {
        guard let process = self.hosts[host].process else { return }
        process.metaInputs.append(input)
        self.schedule(ClusterProcess.metaExecutor, on: host, process, here: here)
    }

    /// To the heartbeats.
    mutating func submit(_ inputs: some Sequence<HeartbeatHub.Input>, on host: Int) {
        guard let process = self.hosts[host].process else { return }
        for input in inputs { process.beats.append(input) }
        self.schedule(process.hubExecutor, on: host, process, here: true)
    }

    mutating func submitWake(_ executor: Int, on host: Int) {
        if executor == self.hosts[host].process?.hubExecutor {
            self.submit(CollectionOfOne(.wake), on: host)
        } else {
            self.submit(.wake, executor, on: host)
        }
    }

    mutating func tellShards(_ input: PartitionShard.Input, on host: Int) {
        guard let process = self.hosts[host].process else { return }
        for executor in 0...process.shards.count { self.submit(input, executor, on: host) }
    }

    private mutating func schedule(_ executor: Int, on host: Int, _ process: ClusterProcess, here: Bool) {
        guard !process.executors[executor].isScheduled, process.pausedUntil == nil else { return }
        process.executors[executor].isScheduled = true
        // As in `HandoffExecutor`, whose loop has it all the same if work was long lately.
        if here, !process.executors[executor].isBusy, self.random.below(8) != 0 {
            return self.takeTurn(executor, on: host, life: process.life)
        }
        self.queue.schedule(
            .turn(host, life: process.life, executor: executor), at: self.now + self.schedulingDelay())
    }

    /// Threads wait for a core, now and then for long, and once in a while so long that the others must do without.
    private mutating func schedulingDelay() -> Duration {
        switch self.random.below(4_096) {
        case 0 where self.plan.kinds.contains(.pause) && self.now < self.scenario.healAt:
            self.random.duration(in: .milliseconds(10)...(.milliseconds(300)))
        case 0..<16: self.random.duration(in: .microseconds(30)...(.milliseconds(3)))
        default: self.random.duration(in: .microseconds(1)...(.microseconds(30)))
        }
    }

    mutating func wake(_ executor: Int, on host: Int, life: UInt32) {
        guard let process = self.hosts[host].process, process.life == life,
            process.executors[executor].wakeAt == self.now
        else { return }
        process.executors[executor].wakeAt = .distantFuture
        guard process.pausedUntil == nil else { return }
        self.checks.woke(host, at: self.now)
        self.submitWake(executor, on: host)
    }

    mutating func takeTurn(_ executor: Int, on host: Int, life: UInt32) {
        guard let process = self.hosts[host].process, process.life == life, process.executors[executor].isScheduled
        else { return }
        process.executors[executor].isScheduled = false
        guard process.pausedUntil == nil else { return }
        self.counters.turns += 1
        process.executors[executor].isBusy = true
        defer { process.executors[executor].isBusy = false }
        let moment = self.moment(on: host)
        switch executor {
        case process.hubExecutor:
            self.takeTurnOfHeartbeats(process, on: host, at: moment)
            // Most often another turn comes at once, with the answers of the shards.
            guard !process.executors[executor].isScheduled else { return }
            self.arm(executor, process, due: process.hub.nextWake, on: host)
        case ClusterProcess.metaExecutor:
            self.takeTurnOfMeta(process, at: moment)
            self.arm(executor, process, due: process.meta.nextWake, on: host)
        default:
            self.takeTurnOfPartitions(executor, process, at: moment)
            self.arm(executor, process, due: process.shards[executor - 1].nextWake, on: host)
        }
    }

    private mutating func takeTurnOfPartitions(_ executor: Int, _ process: ClusterProcess, at moment: Moment) {
        let (shard, host) = (process.shards[executor - 1], process.place)
        var inputs = exchange(&process.executors[executor].inputs, with: [])
        for round in 0...Self.inlineRoundsMax {
            for input in inputs {
                if self.scenario.hasMethods, case .request(_, .message(let request)) = input {
                    self.ledgers.received(request.letter, on: host, life: process.life)
                }
                shard.step(input, at: moment)
                self.check(process, on: host)
            }
            inputs.removeAll(keepingCapacity: true)
            if round < Self.inlineRoundsMax { self.serve(shard.takeOutputs(), process, on: host, into: &inputs) }
            if inputs.isEmpty { break }
        }
        let turn = shard.finish(at: moment)
        self.perform(turn, of: executor, process)
        for change in turn.roles {
            let partition = change.group.partition
            self.forgetFollowers(of: change.group, on: host)
            self.route(.leader(partition, change.leader(seenFrom: process.id)), of: partition, on: host)
        }
        for (number, result) in turn.results where number != 0 {
            self.handedOver(GroupID(UInt32(number)), result, process)
        }
        for (group, request) in turn.strays { self.strayed(request, group, process, on: host) }
        self.serve(turn.outputs, process, on: host, into: &inputs)
        for input in inputs { self.submit(input, executor, on: host) }
        // For its room.
        if inputs.isEmpty, process.executors[executor].inputs.isEmpty { process.executors[executor].inputs = inputs }
    }

    func moment(on host: Int) -> Moment {
        Moment(
            now: self.hosts[host].clock.reading(at: self.now),
            wall: UInt64(Int64(self.wall) + self.hosts[host].wallError))
    }

    /// What wall clocks that are right show, in milliseconds since 1970.
    var wall: UInt64 { 1_700_000_000_000 + self.now.nanoseconds / 1_000_000 }

    mutating func arm(_ executor: Int, _ process: ClusterProcess, due: Instant, on host: Int) {
        let time = max(self.now, self.hosts[host].clock.time(of: due))
        guard time < process.executors[executor].wakeAt else { return }
        process.executors[executor].wakeAt = time
        self.queue.schedule(.wake(host, life: process.life, executor: executor), at: time)
    }

    private mutating func takeTurnOfHeartbeats(_ process: ClusterProcess, on host: Int, at moment: Moment) {
        for input in process.beats { process.hub.step(input, at: moment, into: &process.hubEffects) }
        let turn = HeartbeatTurn(process.hubEffects)
        process.beats.removeAll(keepingCapacity: true)
        process.hubEffects.removeAll(keepingCapacity: true)
        if turn.malformed > 0 { self.checks.undecodable(on: host, at: self.now) }
        for (node, frames) in turn.frames { self.send(heartbeats: frames, to: node, from: host) }
        for (shard, questions) in turn.questions {
            self.submit(.heartbeats(questions), shard.number, on: host, here: true)
        }
    }

    /// What shards of all kinds want.
    mutating func perform(_ turn: ShardTurn<some Any, some Any>, of executor: Int, _ process: ClusterProcess) {
        let host = process.place
        self.check(process, on: host)
        self.perform(turn.jobs, on: host, process)
        for (node, frame) in turn.frames { self.send(frame, to: node, from: host) }
        if !turn.heartbeats.isEmpty {
            self.submit(turn.heartbeats.lazy.map { .shard(ShardID(executor), $0) }, on: host)
        }
        for change in turn.roles {
            self.trace.record(
                self.now.nanoseconds, UInt64(host), UInt64(change.group.number), UInt64(change.role.rawValue),
                change.term)
            self.narrate(host, change.group, "\(change.role) in term \(change.term)")
        }
    }

    // MARK: Checks

    mutating func check(_ process: ClusterProcess, on host: Int) {
        guard !process.recorder.isEmpty else { return }
        for event in process.recorder.drain() {
            switch event {
            case .elected(let raft):
                self.counters.elections += 1
                let leases = self.hosts.compactMap { other in
                    let instant = other.clock.reading(at: self.now)
                    return other.process?.raft(of: raft.group) { ElectionSafety.Lease(of: $0, at: instant) } ?? nil
                }
                self.checks.elected(raft, beside: leases, group: Int(raft.group.number), on: host, at: self.now)
                guard self.losesLeaders else { break }
                for fault in self.plan.faults(ofLeaderOn: host, electedAt: self.now, random: &self.random) {
                    // At once, so that what this turn sends is lost.
                    if fault.at == self.now {
                        self.inflict(fault)
                    } else {
                        self.queue.schedule(.fault(fault), at: fault.at)
                    }
                }
            case .applied(let entries, let group, let term, let isLeader):
                self.checks.applied(entries, group: Int(group.number), in: term, on: host, at: self.now)
                if isLeader { self.checkCopies(of: entries, group, on: host) }
                guard self.scenario.hasMethods, group != FirstGroups.meta else { break }
                let isCalm = self.plan.kinds.isEmpty
                self.watchLedgers { watch throws(LedgerWatch.Finding) in
                    try watch.applied(entries, of: group, isCalm: isCalm)
                }
            case .asked(let request, let message, let raft):
                self.checks.asked(request, message, group: Int(raft.group.number), of: raft, on: host)
            case .refused(let reason): self.checks.refused(reason, on: host, at: self.now)
            case .transferred: self.counters.transfers += 1
            case .removed(let group):
                self.counters.removed += 1
                self.narrate(host, group, "removed")
            }
        }
    }

    /// What a leader has applied it is about to tell others of.
    private mutating func checkCopies(of entries: [LogEntry], _ group: GroupID, on host: Int) {
        guard let last = entries.last(where: { $0.kind == .command }) else { return }
        self.checks.served(Int(group.number), at: self.now)
        let replicas = self.newestReplicas(of: group)
        let copies = replicas.voters.map { voter in
            // Also of a host that is gone: it had it.
            let host = self.hosts.first { $0.disk.id == voter.node }
            return host?.disk.copy(of: last.position, in: group, as: voter) ?? LogSafety.Copy()
        }
        self.checks.committed(
            last.position, group: Int(group.number), copies: copies, quorum: replicas.quorum, on: host, at: self.now)
    }

    /// The newest configuration that anybody knows to be committed: whoever acknowledges may have slept while replicas moved.
    func newestReplicas(of group: GroupID) -> ReplicaSet {
        let versions = self.hosts.compactMap { host in
            host.process?.raft(of: group) { $0.history.version(at: $0.commit) }
        }
        return versions.max { $0.index < $1.index }?.replicas ?? .empty
    }
}

extension PartitionShard.Input {
    /// What the disk, the network and the clock say is the same for shards of all kinds.
    fileprivate var forMeta: MetaShard.Input {
        switch self {
        case .messages(let messages, let node): .messages(messages, from: node)
        case .answers(let answers): .answers(answers)
        case .heartbeats(let questions): .heartbeats(questions)
        case .suspected(let node): .suspected(node)
        case .command(let number, let group, let command): .command(number, group, command)
        case .stop: .stop
        case .wake: .wake
        case .request, .place, .write, .drain: preconditionFailure("\(self) is for partitions")
        }
    }
}

extension Array {
    /// `filter`, without a copy if all belong: most of what comes together is for one shard.
    func part(where belongs: (Element) -> Bool) -> [Element] {
        switch self.count(where: belongs) {
        case 0: []
        case self.count: self
        default: self.filter(belongs)
        }
    }
}
