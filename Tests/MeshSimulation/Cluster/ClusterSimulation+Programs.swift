internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft
internal import MeshRuntime

/// Actors that are programs: the production `ActivationPlacer` finds their hosts, where the production `Residences` keep them. Only
/// the programs themselves are simulated.
extension ClusterSimulation {
    /// What a program does at a later time, unless it has ended by then.
    struct ProgramEvent: Sendable {
        var key: Residences.Key
        var program: UInt64
        var inputs: [Residences.Input]
    }

    // MARK: Between leaders and hosts

    mutating func send(_ frames: [HostFrame], of group: GroupID, to node: NodeID, from process: ClusterProcess) {
        guard node != process.id else {
            for frame in frames { self.receive(frame, of: group, from: node, process) }
            return
        }
        var frames = frames
        // A stream breaks among them, and the rest goes over the next.
        if frames.count > 1, self.network.weather.loss > .none, self.random.below(3) == 0 {
            let first = self.random.below(frames.count)
            frames.removeSubrange(first...first + self.random.below(frames.count - first))
        }
        self.tell(.hosting(frames.map { $0.encoded(of: group.partition) }), to: node, from: process.place)
    }

    mutating func receive(_ frame: HostFrame, of group: GroupID, from node: NodeID, _ process: ClusterProcess) {
        switch HostingInput(frame, of: group, from: node, kinds: self.kinds) {
        case .residence(let input, let path): self.step(input, of: Residences.Key(group: group, path: path), process)
        case .placer(let input): self.step(placer: input, process)
        case .lead(let request): self.submit(request, to: group, on: process.place)
        }
    }

    mutating func step(placer input: ActivationPlacer.Input, _ process: ClusterProcess) {
        var effects: [ActivationPlacer.Effect] = []
        process.placer.step(input, at: self.moment(on: process.place).now, into: &effects)
        for effect in effects {
            switch effect {
            case .ask(let query, let group, let node): self.send([.place(query)], of: group, to: node, from: process)
            case .tell(let id, let placed, let group): self.submit(.placed(id, placed), to: group, on: process.place)
            case .lost(let gone):
                for group in self.groups.dropFirst() { self.submit(.hostGone(gone), to: group, on: process.place) }
            }
        }
    }

    // MARK: Hosts

    mutating func drainPrograms(of process: ClusterProcess) {
        self.changeResidences(of: process) { $0.drain(at: $1, into: &$2) }
    }

    mutating func wakePrograms(of process: ClusterProcess) {
        for (key, _) in process.programs { self.step(.wake, of: key, process) }
    }

    mutating func serveLine(on host: Int, life: UInt32) {
        guard let process = self.hosts[host].process, process.life == life else { return }
        guard process.pausedUntil == nil else { return process.held.append(.line(host, life: life)) }
        process.isLineArmed = false
        self.changeResidences(of: process) { $0.serveLine(at: $1, into: &$2) }
    }

    private mutating func step(_ input: Residences.Input, of key: Residences.Key, _ process: ClusterProcess) {
        if case .ended = input { process.programs.removeAll { $0.key == key } }
        self.changeResidences(of: process) { $0.step(input, of: key, at: $1, into: &$2) }
    }

    mutating func changeResidences(
        of process: ClusterProcess, _ change: (inout Residences, Instant, inout [Residences.Effect]) -> Void
    ) {
        var effects: [Residences.Effect] = []
        change(&process.residences, self.moment(on: process.place).now, &effects)
        if process.residences.isLineDue, !process.isLineArmed {
            process.isLineArmed = true
            self.queue.schedule(.line(process.place, life: process.life), at: self.now + Residences.evictableAfter)
        }
        for effect in effects {
            switch effect {
            case .start(let key): self.start(key, process)
            case .turn(let key, let order, let state): self.run(order, state, key, process)
            case .turnAhead(let key, let order):
                self.ledgers.count(.turnAhead)
                process.turnsAhead[key, default: []].append(order)
            case .page(let key, let page): self.take(page, key, process)
            case .end(let key):
                process.turnsAhead[key] = nil
                self.later([.ended], key, process)
            case .tell(let frame, let group, let lead): self.send([frame], of: group, to: lead, from: process)
            }
        }
    }

    // MARK: Programs

    private mutating func start(_ key: Residences.Key, _ process: ClusterProcess) {
        if ChainActor(key.path)?.manner == .placed, !process.hasGPU {
            self.partitions.report("actors get what they require", at: self.now, host: process.place, "\(key.path)")
        }
        let isPooled = Ledger(key.path) != nil
        if process.program(key) != nil || !isPooled && process.programs.count >= self.scenario.programsMax {
            self.partitions.report("programs have a room each", at: self.now, host: process.place, "\(key.path)")
        }
        self.counters.programs += 1
        process.programs.append((key, UInt64(self.counters.programs)))
        self.later(self.mishap(process) ? [.failed(reason: "as simulated"), .ended] : [.started], key, process)
    }

    private mutating func run(_ order: TurnOrder, _ state: ActorState, _ key: Residences.Key, _ process: ClusterProcess)
    {
        if let ledger = Ledger(key.path) { return self.run(order, of: ledger, state, key, process) }
        self.narrate(
            process.place, key.group,
            "\(key.path) runs order \(order.number) of \(order.activation) on version \(order.version)")
        var state = state
        let end: Residences.TurnEnd =
            self.mishap(process) ? .gone : .report(process.turns.turn(order, &state, wall: self.wall))
        self.later([.finished(end, state)], key, process)
        // Before or after the end of its turn is known.
        if self.mishap(process) { self.later([.gone], key, process) }
    }

    private mutating func mishap(_ process: ClusterProcess) -> Bool {
        process.turns.fails && self.random.below(64) == 0
    }

    /// Now and then so much later that another leads by then.
    mutating func later(
        _ inputs: [Residences.Input], _ key: Residences.Key, _ process: ClusterProcess, within longest: Duration? = nil
    ) {
        guard let program = process.program(key) else { return }
        let longest = longest ?? .milliseconds(self.mishap(process) ? 1_500 : 20)
        self.queue.schedule(
            .program(process.place, life: process.life, ProgramEvent(key: key, program: program, inputs: inputs)),
            at: self.now + self.random.duration(in: .microseconds(100)...longest))
    }

    mutating func happened(_ event: ProgramEvent, on host: Int, life: UInt32) {
        guard let process = self.hosts[host].process, process.life == life, process.program(event.key) == event.program
        else { return }
        guard process.pausedUntil == nil else { return process.held.append(.program(host, life: life, event)) }
        for input in event.inputs {
            self.runAhead(after: input, event.key, process)
            self.step(input, of: event.key, process)
        }
    }
}
