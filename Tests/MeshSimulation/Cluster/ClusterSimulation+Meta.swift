internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshRaft
internal import MeshRuntime

/// The production meta group and `PlacementController`: who is admitted, where replicas go and who leads them is up to these.
extension ClusterSimulation {
    mutating func look(_ host: Int, life: UInt32) {
        guard let process = self.hosts[host].process, process.life == life else { return }
        guard process.pausedUntil == nil else { return process.held.append(.look(host, life: life)) }
        guard !process.isStopping else { return }
        self.gossip(process)
        self.checkWorkstations()
        self.step(controller: .look(process.shards.flatMap(\.reports), process.meta.authority), process)
        self.wakePrograms(of: process)
        self.queue.schedule(.look(host, life: life), at: self.now + PlacementController.interval)
    }

    mutating func step(controller input: PlacementController.Input, _ process: ClusterProcess) {
        var effects: [PlacementController.Effect] = []
        let (host, moment) = (process.place, self.moment(on: process.place))
        process.controller.step(input, at: moment, into: &effects)
        for effect in effects {
            switch effect {
            case .send(let frame, let node): self.tell(.placement(frame.encoded()), to: node, from: host)
            case .submit(let input): self.submit(meta: input, on: host)
            case .place(let partition, let voters):
                let places = voters.map { self.places[$0] ?? -1 }
                self.narrate(host, partition.group, "wanted on \(places)")
                self.submit(.place(partition.group, voters), process.executor(of: partition.group), on: host)
            case .handOver(let partition, let heir):
                guard process.heirs.updateValue(heir, forKey: partition.group) == nil else { continue }
                self.counters.handovers += 1
                self.submit(.drain(by: moment.now + .milliseconds(100)), to: partition.group, on: host)
            case .remindOfDrain(let node): self.tell(.drain, to: node, from: host)
            }
        }
    }

    mutating func takeTurnOfMeta(_ process: ClusterProcess, at moment: Moment) {
        for input in exchange(&process.metaInputs, with: []) {
            process.meta.step(input, at: moment)
            self.check(process, on: process.place)
        }
        let turn = process.meta.finish(at: moment)
        self.perform(turn, of: ClusterProcess.metaExecutor, process)
        for change in turn.roles { self.step(controller: .leader(change.leader(seenFrom: process.id)), process) }
        for case (_, .command(let number, _)) in turn.strays { self.step(controller: .proposalEnded(number), process) }
        for (_, output) in turn.outputs {
            switch output {
            case .applied(let number, _, _), .refused(let number, _), .unresolved(let number, _):
                self.step(controller: .proposalEnded(number), process)
            case .values: break
            }
        }
    }

    // MARK: Handing over

    /// Its turns are over. The command has the number of the group; all others have 0.
    mutating func drained(_ group: GroupID, _ process: ClusterProcess) {
        let transfer = GroupCommand.transfer(to: process.heirs[group])
        self.submit(.command(UInt64(group.number), group, transfer), process.executor(of: group), on: process.place)
    }

    mutating func handedOver(_ group: GroupID, _ result: GroupCommandResult, _ process: ClusterProcess) {
        process.heirs[group] = nil
        switch result {
        case .rejected(.notLeader), .done, .notHere, .exists: break
        case .rejected: if !process.isStopping { self.submit(.resume, to: group, on: process.place) }
        }
    }

    // MARK: Members

    private mutating func gossip(_ process: ClusterProcess) {
        let running = self.hosts.indices.filter { self.isRunning($0) && !self.checks.isRolledBack($0) }
        let near = running.filter { self.network.joins(process.place, $0) }
        // By an indirect probe as well.
        let heard = running.filter { other in near.contains { self.network.joins($0, other) } }
        let isNews = process.gossip.hear(
            heard.compactMap { self.hosts[$0].process?.member }, at: self.moment(on: process.place).now)
        let meta = process.meta.state(of: FirstGroups.meta)
        let members = process.controller.withRoles(process.gossip.members, meta)
        let hasNewRoles =
            exchange(&process.roles, with: members.filter(\.declinesReplicas).map(\.role)) != process.roles
        process.alive = members.compactMap { $0.isAlive ? $0.id : nil }
        self.step(controller: .members(members), process)
        guard exchange(&process.metaVersion, with: meta?.version) != meta?.version || isNews || hasNewRoles else {
            return
        }
        self.step(placer: .members(members, obstacles: meta?.obstacles(of: members) ?? [:]), process)
        self.tellRouters(
            .members(members.filter { !$0.isDead && $0.role != .withoutReplicas }.map(\.id)), on: process.place)
    }
}
