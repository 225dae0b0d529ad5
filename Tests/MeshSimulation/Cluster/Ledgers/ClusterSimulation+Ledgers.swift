internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft
internal import MeshRuntime

/// Actors with methods, in a scenario that has them: their programs, the trouble aimed at them, and their checks.
extension ClusterSimulation {
    mutating func watchLedgers(_ look: (inout LedgerWatch) throws(LedgerWatch.Finding) -> Void) {
        do { try look(&self.ledgers) } catch { self.partitions.report(error.check, at: self.now, error.text) }
    }

    // MARK: Programs

    mutating func run(
        _ order: TurnOrder, of ledger: Ledger, _ state: ActorState, _ key: Residences.Key, _ process: ClusterProcess
    ) {
        let before = state
        var state = state
        var end = self.turn(order, of: ledger, &state, fails: process.turns.fails)
        if self.scenario.hasRows { self.writeRows(of: &end, state) }
        self.narrate(process.place, key.group, "runs \(order.summary): \(end.summary)")
        // A slow turn has its call stored, and closes the pipeline.
        let longest: Duration =
            switch process.turns.fails ? self.random.below(512) : .max {
            case 0: .milliseconds(1_500)
            case 1..<10: .milliseconds(250)
            default: .milliseconds(1)
            }
        if self.scenario.hasRows, self.random.below(4) == 0 {
            self.readRows(on: before, then: .finished(end, state), key, process, within: longest)
        } else {
            self.later([.finished(end, state)], key, process, within: longest)
        }
        if process.turns.fails, self.random.below(256) == 0 { self.later([.gone], key, process, within: longest * 2) }
    }

    private mutating func turn(
        _ order: TurnOrder, of ledger: Ledger, _ state: inout ActorState, fails: Bool
    ) -> Residences.TurnEnd {
        let request = LedgerRequest(order.envelope.message.body)
        // Some requests fail until their attempts are used up.
        let trouble = !fails ? .max : request?.number.isMultiple(of: 199) == true ? 0 : self.random.below(256)
        if trouble < 4 {
            if let request { self.ledgers.failed(request) }
            let error = MeshError(.handlerFailed, "failed, as simulated", accepted: .yes)
            return .report(.failed(trouble == 3 ? .crashed : .fault, error))
        }
        if trouble == 4 { return .gone }
        if trouble == 5 { return .report(.failed(.postponed, MeshError(.unavailable, "no worker, as simulated"))) }
        if Ledger.mortals.contains(ledger) { return .report(self.turn(ofMortal: order, &state)) }
        let wall = self.wall
        var end = self.ledgers.book.turn(order, of: ledger, &state, wall: wall, random: &self.random)
        if self.scenario.hasListeners { ListenerModel.emit(in: &end, book: self.ledgers.book) }
        guard trouble == 6, case .finished(var result) = end else { return .report(end) }
        // Only the leader sees this fault, so the program goes on from a state that is never committed.
        result.keys = ActorState.keysMax + 1
        return .report(.finished(result))
    }

    /// The worker protocol: a program runs its queued turns in order, and drops them after a fault.
    mutating func runAhead(after input: Residences.Input, _ key: Residences.Key, _ process: ClusterProcess) {
        guard case .finished(let end, let state) = input, let ledger = Ledger(key.path),
            let queued = process.turnsAhead.removeValue(forKey: key), let order = queued.first
        else { return }
        guard case .report(let end) = end, end.letsLaterTurnsRun else { return self.ledgers.count(.turnsDropped) }
        process.turnsAhead[key] = Array(queued.dropFirst())
        self.run(order, of: ledger, state, key, process)
    }

    // MARK: Leaders

    mutating func ordered(_ order: TurnOrder, of group: GroupID, on target: NodeID, by process: ClusterProcess) {
        self.narrate(process.place, group, "orders \(order.summary) on \(target.short)")
        self.watchLedgers { watch throws(LedgerWatch.Finding) in try watch.ordered(order) }
        // Turns run ahead for milliseconds, and a planned fault would rarely meet them.
        guard self.losesLeaders, order.basis == .running, self.now + .seconds(2) < self.scenario.healAt,
            self.random.below(32) == 0
        else { return }
        var faults = self.plan.faults(ofLeaderOn: process.place, electedAt: self.now, random: &self.random)
        if faults.isEmpty, target != process.id {
            let back = self.now + self.random.duration(in: .milliseconds(100)...(.seconds(1)))
            faults = [
                .init(at: self.now, action: .kill(process.place)), .init(at: back, action: .start(process.place)),
            ]
        }
        if !faults.isEmpty { self.ledgers.count(.leaderLost) }
        for fault in faults { self.queue.schedule(.fault(fault), at: fault.at) }
    }

    /// The node or an operator ends activations now and then, also in the middle of a burst.
    mutating func disturb(_ ledger: Ledger) {
        self.sendToMortals()
        guard self.now < self.scenario.healAt, self.random.below(128) == 0 else { return }
        let (group, choice) = (self.placement.partition(of: ledger.path).group, self.random.below(3))
        for process in self.hosts.compactMap(\.process) {
            let request: PartitionRequest =
                switch choice {
                case 0: .evict(idleSince: self.moment(on: process.place).now)
                case 1: .restart(revisions: [Ledger.kind.revision], endsActivations: true)
                default: .repair(ledger.path, .retry(nil), Requester(node: process.id, number: 0))
                }
            self.submit(request, to: group, on: process.place)
        }
    }

    // MARK: The end

    /// A leader that still counts or holds something.
    var restlessLead: (host: Int?, text: String)? {
        for process in self.hosts.compactMap(\.process) {
            for group in self.groups.dropFirst() {
                let shard = process.shards[process.executor(of: group) - 1]
                if !shard.isLeadAtRest(of: group) { return (process.place, shard.describeLead(of: group) ?? "") }
            }
        }
        return nil
    }

    mutating func checkLedgers(in machines: [KeyValueStore?]) throws(WireError) {
        try self.checkMortals(in: machines)
        var heads: [Int] = []
        for ledger in Ledger.all {
            let machine = machines[Int(self.placement.partition(of: ledger.path).index)]
            heads.append(try machine.map(ledger.head) ?? 0)
        }
        var deadLetters: Set<LedgerRequest> = []
        for case let machine? in machines {
            deadLetters.formUnion(try machine.deadLetters().compactMap { LedgerRequest($0.envelope.message.body) })
        }
        let history = LedgerHistory(self.ledgers, heads: heads, deadLetters: deadLetters)
        let committed = history.committed
        self.counters.processed += committed.count
        self.ledgers.count(.turnDiscarded, self.ledgers.book.entries.count - 1 - committed.count)
        self.ledgers.count(.migration, committed.count { $0.method == .peek })
        self.ledgers.count(.credit, committed.count { $0.method == .credit })
        self.ledgers.count(.tick, committed.count { $0.method == .tick })
        self.watchLedgers { _ throws(LedgerWatch.Finding) in try history.check() }
        self.checkListeners(heads: heads)
    }
}

extension TurnOrder {
    fileprivate var summary: String {
        let request = LedgerRequest(self.envelope.message.body).map { "\($0)" } ?? "\(self.envelope.kind)"
        return "\(request) at \(self.path), order \(self.activation.term).\(self.activation.number).\(self.number), "
            + "\(self.isCommitted ? "stored" : "unstored"), version \(self.version), basis \(self.basis)"
    }
}

extension Residences.TurnEnd {
    fileprivate var summary: String {
        switch self {
        case .report(.finished(let result)):
            "entry \(String(decoding: result.reply, as: UTF8.self)), \(result.keys) keys"
        case .report(.failed(let failure, _)): "\(failure)"
        case .report(let end): "\(end)"
        case .gone: "gone"
        }
    }
}
