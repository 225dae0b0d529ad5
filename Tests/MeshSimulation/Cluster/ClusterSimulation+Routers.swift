internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft
internal import MeshRuntime

/// The production routers of a node, one for each shard: whoever has something for one steps it at once, as in the daemon.
extension ClusterSimulation {
    /// Streams do not keep what is on its way for longer: they break.
    private static var streamTimeout: Duration { .seconds(5) }

    mutating func route(_ input: PartitionRouter.Input, of partition: Partition, on host: Int) {
        guard let process = self.hosts[host].process else { return }
        self.route(input, Int(partition.index) % process.routers.count, process, on: host)
    }

    /// To all routers of a node.
    mutating func tellRouters(_ input: PartitionRouter.Input, on host: Int) {
        guard let process = self.hosts[host].process else { return }
        for router in process.routers.indices { self.route(input, router, process, on: host) }
    }

    mutating func route(_ input: PartitionRouter.Input, _ router: Int, _ process: ClusterProcess, on host: Int) {
        var effects = exchange(&process.routerEffects, with: [])
        process.routers[router].step(input, at: self.moment(on: host), into: &effects)
        // What could not be sent goes back into the router, which then waits or asks somebody else.
        for unsent in effects.compactMap({ self.perform($0, process, on: host) }) {
            self.route(.unsent(unsent), router, process, on: host)
        }
        effects.removeAll(keepingCapacity: true)
        process.routerEffects = effects
        self.arm(router: router, process, on: host)
    }

    mutating func arm(router: Int, _ process: ClusterProcess, on host: Int) {
        let time = max(self.now, self.hosts[host].clock.time(of: process.routers[router].nextWake))
        guard time < process.routersWakeAt[router] else { return }
        process.routersWakeAt[router] = time
        self.queue.schedule(.wakeRouter(host, life: process.life, router: router), at: time)
    }

    mutating func wakeRouter(_ router: Int, on host: Int, life: UInt32) {
        guard let process = self.hosts[host].process, process.life == life, process.routersWakeAt[router] == self.now
        else { return }
        process.routersWakeAt[router] = .distantFuture
        // Armed again when the process goes on.
        guard process.pausedUntil == nil else { return }
        self.route(.wake, router, process, on: host)
    }

    /// Returns the number of what could not be sent.
    private mutating func perform(
        _ effect: PartitionRouter.Effect, _ process: ClusterProcess, on host: Int
    ) -> UInt64? {
        switch effect {
        case .submit(let request, let partition):
            self.submit(request, to: partition.group, on: host)
        case .send(let frame, let number, let node):
            if case .delivery = frame { self.counters.deliveries += 1 }
            guard self.places[node] != nil else { return number }
            self.tell(frame, number: number, to: node, from: host, within: Self.streamTimeout)
        case .accepted(let number, _): self.accepted(number, on: host)
        case .ended(let number, let id, let outcome): self.ended(number, id, outcome, on: host)
        case .replied(let number, let id, let body, let position):
            self.note(reply: body, at: position, to: number)
            self.ended(number, id, .reply(body), on: host)
        }
        return nil
    }

    // MARK: Answers of leads

    mutating func answer(
        _ requester: Requester, _ answer: PartitionAnswer, _ process: ClusterProcess, from host: Int
    ) {
        guard let node = requester.node else {
            let router = PartitionRouter.index(of: requester.number, count: process.routers.count)
            return self.route(.answer(requester.number, answer, from: process.id), router, process, on: host)
        }
        self.tell(.answer(answer), number: requester.number, to: node, from: host)
    }

    /// The route of a delivery names the partition that it came from.
    mutating func answer(_ answer: DeliveryAnswer, to route: Requester, _ process: ClusterProcess, from host: Int) {
        let source = Partition(index: UInt16(route.number)).group
        guard let node = route.node else {
            return self.submit(.delivered(answer), to: source, on: host)
        }
        let leader = answer.verdict == .later ? process.leader(of: answer.destination) : nil
        self.tell(.deliveryAnswer(answer, leader: leader), number: route.number, to: node, from: host)
    }

    /// The group is not here.
    mutating func strayed(_ request: PartitionRequest, _ group: GroupID, _ process: ClusterProcess, on host: Int) {
        let partition = group.partition
        switch request {
        case .message(let request), .refused(let request, _):
            self.refer(request.requester, partition, process, from: host)
        case .openSession(let requester), .deadLetters(_, let requester), .erase(_, let requester),
            .repair(_, _, let requester):
            self.refer(requester, partition, process, from: host)
        case .delivery(let delivery, let route):
            let later = DeliveryAnswer(destination: partition, stream: delivery.delivery.stream, verdict: .later)
            self.answer(later, to: route, process, from: host)
        case .drain, .drainIfIdle: self.drained(group, process)
        case .vacancy(let id, let path): self.send([.release(id, path)], of: group, to: process.id, from: process)
        case .read: break
        case .delivered, .turn, .renewed, .missing, .disowned, .hostGone, .placed, .kindsChanged, .resume, .restart,
            .watch, .evict, .waiting, .unserved, .workersChanged:
            break
        }
    }

    /// To whoever this node takes for the leader.
    private mutating func refer(
        _ requester: Requester, _ partition: Partition, _ process: ClusterProcess, from host: Int
    ) {
        let leader = requester.node == nil ? nil : process.leader(of: partition)
        self.answer(requester, .elsewhere(leader == process.id ? nil : leader), process, from: host)
    }

    // MARK: Frames of other nodes

    mutating func receive(_ frame: PartitionFrame, _ number: UInt64, from node: NodeID, on host: Int) {
        let requester = Requester(node: node, number: number)
        switch frame {
        case .message(let ask, let partition):
            // As late as this the stream that a client's own request came on has ended long ago.
            let isLate = number <= self.lastAttempt && self.attempts[number] == nil
            if isLate, self.now >= self.scenario.quietAt { return }
            let request = MessageRequest(
                requester: requester, letter: ask.letter, session: ask.session, delivery: ask.delivery,
                isRetry: ask.isRetry, isSentAsRead: ask.isSentAsRead, waitLimit: ask.waitLimit)
            self.submit(.message(request), to: partition.group, on: host)
        case .openSession(let partition):
            self.submit(.openSession(requester), to: partition.group, on: host)
        case .relay(let relayed):
            guard let partition = relayed.destination, let process = self.hosts[host].process else { return }
            if process.leader(of: partition) == process.id {
                return self.receive(relayed, number, from: node, on: host)
            }
            self.route(.relay(relayed, number, from: node), of: partition, on: host)
        case .answer(let answer):
            guard self.attempts[number] == nil, let process = self.hosts[host].process else {
                return self.answered(number, answer, on: host)
            }
            let router = PartitionRouter.index(of: number, count: process.routers.count)
            self.route(.answer(number, answer, from: node), router, process, on: host)
        case .delivery(let delivery, let partition):
            self.submit(.delivery(delivery, from: requester), to: partition.group, on: host)
        case .deliveryAnswer(let answer, let leader):
            self.route(.deliveryAnswer(answer, leader: leader, from: node), of: answer.destination, on: host)
            let source = Partition(index: UInt16(number)).group
            self.submit(.delivered(answer), to: source, on: host)
        }
    }
}
