internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshRaft
internal import Synchronization

// What people ask about partitions and the actors in them. Each node answers for the groups that it leads.
extension PartitionNode {
    /// What is in hand at the moment, for metrics.
    var reading: RuntimeReading {
        var reading = self.load
        reading.damagedReplicas = self.meta.damages.count
        let health = self.health
        reading.leaderlessPartitions = health.leaderless + health.stranded
        reading.shortPartitions = health.short
        return reading
    }

    /// The reading without the health of the partitions, which costs more than the rest.
    var load: RuntimeReading {
        var reading = RuntimeReading(
            requests: 0, depth: 0, activations: self.hosted.count, mailboxBytes: 0, damagedReplicas: 0)
        for lane in self.surroundings.lanes {
            let load = lane.service.load
            reading.requests += load.requests
            reading.activations += load.activations
            let (messages, bytes) = lane.driver.inspect { shard in
                shard.led.reduce(into: (0, 0)) { sum, replica in
                    sum.0 += Int(clamping: replica.state.totals.messages)
                    sum.1 += Int(clamping: replica.state.totals.messageBytes)
                }
            }
            reading.depth += messages
            reading.mailboxBytes += bytes
        }
        return reading
    }

    private var health: PartitionHealth {
        let wanted = self.meta.replicasWanted
        let now = self.configuration.clock().now
        let leaderless = self.surroundings.leaderless
        return self.surroundings.lanes.reduce(into: PartitionHealth()) { sum, lane in
            sum.add(lane.driver.inspect { $0.health(wanted: wanted, leaderless: leaderless, at: now) })
        }
    }

    /// What an operator should know.
    var warnings: [Warning] { self.meta.damages.warnings + self.meshWarnings }

    private var meshWarnings: [Warning] {
        if let obstacle = self.meta.obstacle {
            let (text, fix) = self.meta.told(obstacle)
            return [Warning(text, fix: fix)]
        }
        let wanted = self.meta.replicasWanted
        let now = self.configuration.clock().now
        var warnings: [Warning] = []
        if self.meta.isLeaderless(at: now) {
            warnings.append(
                Warning(
                    "the meta group has no leader, so definitions and placement cannot change",
                    fix: "start the members that are down; if they are gone for good, run 'meshnode recover'"))
        }
        let health = self.health
        if health.short > 0 {
            warnings.append(
                Warning(
                    "\(health.short) of the \(health.led) partitions led here have fewer than \(wanted) replicas"
                        + health.risk, fix: self.meta.fixOfShortness(wanted: wanted)))
        }
        if health.stranded > 0 {
            warnings.append(
                Warning(
                    "\(health.stranded) partitions have their only copy here, and this disk has lost fsynced writes",
                    fix:
                        "no other node has the lost data: run 'meshnode recover' to continue without it, or restore a backup",
                    isGrave: true))
        }
        if health.leaderless > 0 {
            warnings.append(
                Warning(
                    "\(health.leaderless) partitions with a replica here have no leader",
                    fix: "start their nodes; if gone for good, run 'meshnode recover'", isGrave: true))
        }
        return warnings + self.drainWarnings
    }

    /// Lest a mark be forgotten when the work on the machine is done. Nodes without a replica of the meta group do not know.
    private var drainWarnings: [Warning] {
        (self.meta.metaState?.members ?? []).compactMap { member in
            guard case .draining(let reason) = member.standing else { return nil }
            return Warning(
                "\(member.name) is marked for a drain" + (reason.isEmpty ? "" : " (\(reason))"),
                fix: "'meshnode drain --status \(member.name)' shows the progress, and --cancel stops it")
        }
    }

    /// The status of each partition that this node leads, and of each leaderless one with a replica here.
    var status: [PartitionStatus] {
        let now = self.configuration.clock().now
        return self.surroundings.lanes.flatMap { lane in
            lane.driver.inspect { shard in
                shard.groups.compactMap { group in
                    guard let replica = shard.replicas[group], replica.raft.isReady || replica.raft.leader == nil else {
                        return nil
                    }
                    return FirstGroups.partition(of: group).map { PartitionStatus(of: replica, $0, at: now) }
                }
            }
        }.sorted { $0.partition < $1.partition }
    }
}

extension Shard where Lead == PartitionLead {
    /// Replicas that lead, in order.
    var led: [GroupReplica<PartitionLead>] {
        self.groups.compactMap { self.replicas[$0] }.filter(\.raft.isReady)
    }

    fileprivate func health(wanted: Int, leaderless: LeaderlessPartitions, at now: Instant) -> PartitionHealth {
        let led = self.led
        var health = PartitionHealth()
        health.led = led.count
        for replica in led {
            let lost = replica.raft.followers.count { follower in
                replica.raft.replicas.isVoter(follower.id) && (follower.isShort || !replica.isHeard(follower, at: now))
            }
            let copies = replica.raft.replicas.voters.count - lost
            if copies < wanted { health.short += 1 }
            health.note((copies, copies - replica.raft.replicas.quorum))
        }
        for raft in self.groups.compactMap({ self.replicas[$0]?.raft }) where raft.leader == nil {
            if raft.shortfall != nil, raft.replicas.voters == [raft.id] {
                health.stranded += 1
            } else if let partition = FirstGroups.partition(of: raft.group), leaderless.isOutage(partition, at: now) {
                health.leaderless += 1
            }
        }
        return health
    }
}

/// Partitions by what an operator should know of them.
private struct PartitionHealth: Sendable {
    var led = 0
    /// Led here, with fewer replicas than wanted.
    var short = 0
    /// The replica count of the partition with the fewest replicas, and how many of them it can afford to lose.
    var least = (copies: Int.max, spare: Int.max)
    var leaderless = 0
    /// The only voter lacks what it had acknowledged, and there is nobody to ask for it.
    var stranded = 0

    /// What is not promised now, in a few words.
    var risk: String {
        if self.least.copies <= 1 { return ", some only one copy" }
        return self.least.spare <= 0 ? ", and one more failure stops them" : ""
    }

    mutating func note(_ other: (copies: Int, spare: Int)) { if other < self.least { self.least = other } }

    mutating func add(_ other: PartitionHealth) {
        self.led += other.led
        self.short += other.short
        self.note(other.least)
        self.leaderless += other.leaderless
        self.stranded += other.stranded
    }
}
