internal import MeshCore
internal import MeshRuntime

/// What a daemon does for its partitions: brings requests to leaders and answers back, carries outboxes from partition to
/// partition, has turns run, and finds hosts for activations.
extension ClusterSimulation {
    /// Does what the leads of a node want. What can be answered at once is returned, and joins the shard's turn.
    mutating func serve(
        _ outputs: [(group: GroupID, output: PartitionOutput)], _ process: ClusterProcess, on host: Int
    ) -> [PartitionShard.Input] {
        var inputs: [PartitionShard.Input] = []
        for (group, output) in outputs {
            switch output {
            case .answer(let requester, let answer): self.answer(requester, answer, process, from: host)
            case .run(let order, let target):
                if let input = self.run(order, of: group, on: target, process, host) { inputs.append(input) }
            case .release(let id, _, let target):
                if target.node == process.id {
                    process.service.release(id, of: group)
                } else {
                    self.tell(.release(group, id), to: target.node, from: host)
                }
            case .check(let id, _, let order, let target):
                self.tell(.check(group, id, order: order), to: target.node, from: host)
            case .place(let query):
                let running = self.hosts.indices.compactMap { self.hosts[$0].process }
                let chosen = running[self.random.below(running.count)]
                inputs.append(.request(group, .placed(query.id, .at(chosen.host))))
            case .deliver(let delivery, let destination, let isUnheard):
                self.route(.deliver(delivery, to: destination, isUnheard: isUnheard), of: destination, on: host)
            case .deliveryAnswer(let answer, let route): self.answer(answer, to: route, process, from: host)
            case .events, .noted, .drained: break
            }
        }
        return inputs
    }

    /// A turn that is inline is over at once; others take a while, and their report may be lost.
    private mutating func run(
        _ order: TurnOrder, of group: GroupID, on target: ActivationHost, _ process: ClusterProcess, _ host: Int
    ) -> PartitionShard.Input? {
        self.counters.partitionTurns += 1
        let isInline = (try? self.kinds.kind(of: order.path))?.isInline ?? true
        guard isInline else {
            self.tell(.run(group, order, on: target), to: target.node, from: host)
            return nil
        }
        let answer = process.service.run(order, of: group, wall: self.wall)
        return self.request(answer, order).map { .request(group, $0) }
    }

    private func request(_ answer: PartitionService.Answer, _ order: TurnOrder) -> PartitionRequest? {
        switch answer {
        case .report(let report): .turn(report)
        case .disowned: .disowned(order.activation)
        case .repeated: nil
        }
    }

    /// Who leads a group, as far as a node knows; anybody who may, if it does not.
    mutating func guess(_ group: GroupID, _ process: ClusterProcess) -> NodeID {
        let wanted = self.wanted[Int(group.number)]
        let known = process.leader(of: Partition(index: UInt16(group.number)))
        // Of a node that is gone for good membership tells.
        if self.random.below(64) != 0, let known, self.places[known] != nil { return known }
        return wanted.isEmpty ? process.id : wanted[self.random.below(wanted.count)]
    }

    // MARK: Between nodes

    /// Over a stream, so nothing comes twice; what is lost is lost with its connection.
    mutating func tell(
        _ message: PartitionMessage, to node: NodeID, from host: Int, within patience: Duration = .seconds(3_600)
    ) {
        guard let process = self.hosts[host].process, let target = self.places[node] else { return }
        guard target != host else {
            let delay = self.random.duration(in: .microseconds(1)...(.microseconds(20)))
            return self.queue.schedule(.message(to: target, message, for: node, from: process.id), at: self.now + delay)
        }
        self.counters.partitionMessages += 1
        guard let time = self.arrival(from: host, to: target), time <= self.now + patience else { return }
        let carried = self.carry(message, from: host, to: target, arriving: time)
        self.queue.schedule(.message(to: target, carried, for: node, from: process.id), at: time)
    }

    /// Through the codec, in which a deadline is what is left of it: a try that comes late still has its time.
    private mutating func carry(
        _ message: PartitionMessage, from host: Int, to target: Int, arriving time: VirtualTime
    ) -> PartitionMessage {
        guard case .frame(let frame, let number) = message else { return message }
        let bytes = frame.encoded(at: self.moment(on: host).wall)
        let wall = self.moment(on: target).wall + UInt64((time - self.now).nanoseconds / 1_000_000)
        do { return .frame(try PartitionFrame(decoding: bytes, at: wall), number: number) } catch {
            self.checks.undecodable(on: host, at: self.now)
            return message
        }
    }

    mutating func receive(_ message: PartitionMessage, for node: NodeID, from sender: NodeID, on host: Int) {
        guard let process = self.hosts[host].process, process.id == node else { return }
        if let until = process.pausedUntil, !message.isForShard {
            let time = until + .microseconds(1)
            return self.queue.schedule(.message(to: host, message, for: node, from: sender), at: time)
        }
        switch message {
        case .frame(let frame, let number): self.receive(frame, number, from: sender, on: host)
        case .report(let group, let request): self.submit(.request(group, request), to: group, on: host)
        case .release(let group, let id): process.service.release(id, of: group)
        case .check(let group, let id, let order):
            self.tell(.report(group, process.service.check(id, order: order, of: group)), to: sender, from: host)
        case .run(let group, let order, let target):
            var request: PartitionRequest? = .disowned(order.activation)
            // Ordered of an earlier life of this node.
            if target == process.host {
                let answer = process.service.run(order, of: group, wall: self.wall)
                request = self.request(answer, order)
            }
            guard let request else { return }
            let delay = self.random.duration(in: .microseconds(100)...(.milliseconds(20)))
            self.queue.schedule(
                .ran(host, life: process.life, .report(group, request), to: sender), at: self.now + delay)
        }
    }

    mutating func ran(_ host: Int, life: UInt32, _ message: PartitionMessage, to node: NodeID) {
        guard let process = self.hosts[host].process, process.life == life else { return }
        if let until = process.pausedUntil {
            return self.queue.schedule(.ran(host, life: life, message, to: node), at: until + .microseconds(1))
        }
        self.tell(message, to: node, from: host)
    }

    /// Membership is sure that a life of a node is over.
    mutating func hostGone(_ gone: ActivationHost, on host: Int, life: UInt32) {
        guard self.hosts[host].process?.life == life else { return }
        for group in 0..<self.scenario.groups {
            let id = GroupID(UInt32(group))
            self.submit(.request(id, .hostGone(gone)), to: id, on: host)
        }
    }
}
