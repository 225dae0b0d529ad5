internal import MeshCore
internal import MeshRuntime

/// Disks that complete no fsync for a while, and what the production `StallRule` makes of them.
struct HungDisks {
    struct Watch {
        var life: UInt32 = 0
        var rule = StallRule()
    }

    var hosts: [Int] = []
    var span = VirtualTime.zero..<VirtualTime.zero
    var watches: [Int: Watch] = [:]
    /// The writes that clients have begun since a partition last confirmed one. A partition may get none for long.
    var unconfirmed: [Partition: (since: VirtualTime, count: Int)] = [:]

    func holds(_ host: Int, at now: VirtualTime) -> Bool { self.span.contains(now) && self.hosts.contains(host) }
}

extension ClusterSimulation {
    /// The manual's promise, from the moment in which a disk hangs.
    private static var takeover: Duration { .seconds(45) }
    private static var silenceMax: Duration { .seconds(10) }
    /// A client that asks the silent node loses its write, although the partition works.
    private static var lostWritesMax: Int { 4 }

    mutating func planHungDisks() {
        guard self.scenario.hungDisks > 0 else { return }
        // The groups have grown to three by then.
        let start = VirtualTime.zero + self.random.duration(in: .seconds(15)...(.seconds(20)))
        let end = start + self.random.duration(in: .seconds(5)...(.seconds(120)))
        self.hung.hosts = self.random.distinct(self.scenario.hungDisks, below: self.hosts.count)
        self.hung.span = start..<max(start, min(end, self.scenario.healAt))
        self.queue.schedule(.watchDisks, at: start)
    }

    mutating func watchDisks() {
        for host in self.hung.hosts { self.watchDisk(of: host) }
        self.checkTakeover()
        guard self.hung.span.contains(self.now) else { return }
        self.queue.schedule(.watchDisks, at: min(self.now + StallRule.interval, self.hung.span.upperBound))
    }

    private mutating func watchDisk(of host: Int) {
        var watch = self.hung.watches[host] ?? HungDisks.Watch()
        let wasAway = watch.rule.state == .away
        if let process = self.hosts[host].process, process.life == watch.life, self.hung.span.contains(self.now) {
            if process.pausedUntil == nil, self.scenario.watchesDisks {
                watch.rule.look(hasWork: process.isSyncing, completed: 0, servers: self.servers(seenBy: process))
            }
        } else {
            watch = HungDisks.Watch(life: self.hosts[host].lives)
        }
        self.hung.watches[host] = watch
        guard wasAway != (watch.rule.state == .away) else { return }
        self.narrate(host, FirstGroups.meta, wasAway ? "the node returns" : "the node falls silent")
        // Below all numbers of the plan.
        let number = -1 - host
        guard !wasAway else { return self.network.heal(fault: number) }
        self.counters.silences += 1
        let alone = HostSet([host], of: self.hosts.count)
        self.network.apply(Cut(fault: number, from: alone, to: alone.complement))
        self.network.apply(Cut(fault: number, from: alone.complement, to: alone))
    }

    private func servers(seenBy process: ClusterProcess) -> StallRule.Servers {
        let live = process.gossip.members.filter { !$0.isDead && !$0.declinesReplicas }.compactMap {
            self.places[$0.id]
        }
        let stalled = live.count { self.hung.watches[$0]?.rule.state ?? .working != .working }
        return StallRule.Servers(working: live.count - stalled, stalled: stalled)
    }

    /// With other faults beside it, progress is checked only at the end of the run.
    private mutating func checkTakeover() {
        guard self.plan.kinds.isEmpty, self.hung.hosts.count == 1, self.hung.span.contains(self.now),
            self.now >= self.hung.span.lowerBound + Self.takeover
        else { return }
        for partition in self.groups.dropFirst().map(\.partition) {
            guard let (since, count) = self.hung.unconfirmed[partition], self.now - since > Self.silenceMax,
                count > Self.lostWritesMax
            else { continue }
            self.partitions.report(
                "a hung disk stops no partition", at: self.now, host: self.hung.hosts[0],
                "\(partition.group) has confirmed none of \(count) writes since \(since)")
        }
    }
}
