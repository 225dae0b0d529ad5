internal import MeshCore
internal import MeshPlacement
internal import MeshRaft
internal import MeshRuntime

/// The end of a run: what is left, what was processed, and whether what clients saw can have been.
extension ClusterSimulation {
    mutating func checkEnd() {
        let idle = self.groups.filter { self.askedAt[$0, default: .zero] + .seconds(3) < self.scenario.quietAt }
        self.checks.finish(
            at: self.now, servedUntil: self.scenario.quietAt, exceptFor: Set(idle.map { Int($0.number) }))
        self.workOffBacklog()
        if self.scenario.hasMethods { self.expect("leaders come to rest", within: .seconds(20)) { $0.restlessLead } }
        self.checkClients()
        for case (let partition, let machine?) in self.latestMachines.enumerated() {
            self.partitions.finish(machine, of: partition, at: self.now)
        }
        // Reports are repeated after ten seconds, and a member that is back leads nothing for as long.
        self.expect("members get their roles", within: .seconds(60)) { $0.unsettledRole }
        self.expect("replicas are where they are wanted", within: .seconds(30)) { $0.misplacedReplica }
        self.expect("removed replicas go", within: .seconds(10)) { $0.removedReplica }
        self.expect("followers catch up", within: .seconds(2)) { $0.lateFollower }
        if self.violation == nil { self.checkHistories() }
    }

    /// Minutes of faults leave more than a few seconds can process. Time goes on as long as every second brings progress.
    private mutating func workOffBacklog() {
        var before: [Int] = []
        for _ in 0..<120 where self.violation == nil {
            let processed = self.partitions.processed.stops.map(\.count) + [self.ledgers.logged.count]
            guard processed != before else { return }
            before = processed
            self.run(until: self.now + .seconds(1))
        }
    }

    private mutating func checkHistories() {
        let machines = self.latestMachines
        do throws(WireError) {
            for index in 0..<ChainActor.count {
                let actor = ChainActor(index: index)
                let stops = self.partitions.processed.stops[index]
                let machine = machines[Int(self.placement.partition(of: actor.path).index)]
                let count = try machine.map { machine throws(WireError) in try actor.count(in: machine) } ?? 0
                if count != stops.count {
                    self.partitions.report(
                        "what is written down is kept", at: self.now,
                        "\(actor.path) holds \(count) of the \(stops.count) messages that it has processed")
                }
                self.counters.processed += stops.count
                self.history.processed(stops, by: actor)
            }
            for case let machine? in machines {
                for letter in try ChainActor.deadLetters(in: machine) {
                    self.counters.deadLetters += 1
                    self.history.gaveUp(letter.stop, at: letter.path)
                }
            }
            if self.scenario.hasMethods { try self.checkLedgers(in: machines) }
        } catch { self.partitions.report("what is written can be read", at: self.now, "\(error)") }
        let (text, undecided) = self.history.check()
        self.counters.undecided = undecided
        if let text { self.partitions.report("histories", at: self.now, text) }
    }

    /// Of each partition, at the replica that has applied most.
    private var latestMachines: [KeyValueStore?] {
        self.groups.dropFirst().map { group in
            self.hosts.compactMap { $0.disk.image(of: group) }.max { $0.applied < $1.applied }?.machine
        }
    }

    private typealias Complaint = (host: Int?, text: String)

    /// Lets time go on until there is nothing to complain of.
    private mutating func expect(_ name: String, within waitLimit: Duration, _ complaint: (Self) -> Complaint?) {
        let end = self.now + waitLimit
        while self.violation == nil, let (host, text) = complaint(self) {
            guard self.now < end else { return self.partitions.report(name, at: self.now, host: host, text) }
            self.run(until: self.now + .milliseconds(100))
        }
    }

    /// Every group has as many voters as there can be, on nodes that exist, and those that the meta group says.
    private var misplacedReplica: Complaint? {
        guard let meta = self.metaLeader?.state else { return (nil, "nobody leads the meta group") }
        guard meta.members.filter({ $0.standing == .active }).map(\.id) == self.places.keys.sorted() else {
            return (nil, "the meta group has \(meta.members.map { "\($0.name) \($0.standing)" })")
        }
        for group in self.groups {
            let replicas = self.newestReplicas(of: group)
            let voters = replicas.voters.map(\.node).sorted()
            let wanted =
                FirstGroups.partition(of: group).map { meta.placement[Int($0.index)].replicas }
                ?? voters.filter(self.exists)
            guard voters == wanted, replicas.learners.isEmpty,
                voters.count(where: self.exists)
                    >= min(meta.settings.replicas, meta.members.count(where: \.takesReplicas))
            else { return (nil, "\(group) is on \(replicas.all), and wanted on \(wanted.map(\.short))") }
        }
        return nil
    }

    /// In peace nobody stays behind, though nothing new is said.
    private var lateFollower: Complaint? {
        for group in self.groups {
            let newest = self.newestReplicas(of: group)
            let applied = self.hosts.map { host in
                host.process?.raft(of: group) { newest.contains($0.id) ? $0.applied : nil } ?? nil
            }
            guard let latest = applied.compactMap({ $0 }).max() else { continue }
            for (host, index) in applied.enumerated() {
                guard let index, index < latest else { continue }
                return (host, "\(group) has applied \(index) here, and \(latest) elsewhere")
            }
        }
        return nil
    }

    /// Who was removed has gone, if it knows anybody who could tell it.
    private var removedReplica: Complaint? {
        for group in self.groups {
            let newest = self.newestReplicas(of: group)
            for host in self.hosts.indices {
                let own = self.hosts[host].process?.raft(of: group) { ($0.id, $0.replicas) } ?? nil
                guard let (id, known) = own, !newest.contains(id), known.voters.contains(where: newest.contains) else {
                    continue
                }
                return (host, "\(group) is on \(newest.all), and here is \(id)")
            }
        }
        return nil
    }

    /// Whoever repeats until he is answered was answered.
    private mutating func checkClients() {
        for client in self.clients.indices {
            guard let operation = self.clients[client].operation else { continue }
            _ = self.history.record(operation, .unknown, by: client, at: self.now)
            self.partitions.report(
                "liveness of clients", at: self.now,
                "client \(client) asks \(operation.partition.group) since \(operation.begun), \(operation.tries) times, for "
                    + "\(operation.intent)")
        }
    }
}
