internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft
internal import Synchronization

/// Stands between one shard of partitions and the rest of the node: performs what leads want, and routes what clients want.
///
/// What it locks nobody holds for longer than a step, and nothing is called with it held.
final class PartitionService: ShardService {
    typealias Request = PartitionRequest
    typealias Output = PartitionOutput

    private struct State {
        var router: PartitionRouter
        var inline = InlineTurns()
        var wakeAt = Instant.distantFuture
    }

    private let local: NodeID
    private let state: Mutex<State>
    private let executor: any ShardExecutor
    private let clock: @Sendable () -> Moment
    private let surroundings: PartitionSurroundings
    private let kinds: RegisteredKinds

    init(
        _ router: sending PartitionRouter, local: NodeID, executor: any ShardExecutor,
        surroundings: PartitionSurroundings, kinds: RegisteredKinds, clock: @escaping @Sendable () -> Moment
    ) {
        self.local = local
        self.state = Mutex(State(router: router))
        self.executor = executor
        self.surroundings = surroundings
        self.kinds = kinds
        self.clock = clock
    }

    /// Requests without an answer, and activations of built-in actors.
    var load: (requests: Int, activations: Int) { self.state.withLock { ($0.router.count, $0.inline.count) } }
    func leader(of partition: Partition) -> NodeID? { self.state.withLock { $0.router.leader(of: partition) } }
    /// As far as the router knows: what it believes wrongly the lead puts right.
    func leads(_ partition: Partition) -> Bool { self.leader(of: partition) == self.local }

    // MARK: Routing

    func route(_ input: PartitionRouter.Input, from source: RequestSource = .other) {
        self.route(CollectionOfOne(input), from: source)
    }

    func route(_ inputs: some Collection<PartitionRouter.Input>, from source: RequestSource = .other) {
        guard !inputs.isEmpty else { return }
        let effects = self.state.withLock { state in
            let moment = self.clock()
            var effects: [PartitionRouter.Effect] = []
            effects.reserveCapacity(inputs.count)
            for input in inputs { state.router.step(input, at: moment, into: &effects) }
            self.arm(&state, at: moment)
            return effects
        }
        // What could not be sent goes back into the router, which then waits or asks somebody else.
        var unsent: [PartitionRouter.Input] = []
        var batch = self.surroundings.makeBatch()
        for effect in effects {
            if let input = self.perform(effect, from: source, in: &batch) { unsent.append(input) }
        }
        batch.send()
        for number in batch.unsent { unsent.append(.unsent(number)) }
        if !unsent.isEmpty { self.route(unsent, from: source) }
    }

    private func arm(_ state: inout State, at moment: Moment) {
        if state.wakeAt <= moment.now { state.wakeAt = .distantFuture }
        let due = state.router.nextWake
        guard due < state.wakeAt else { return }
        state.wakeAt = due
        self.executor.execute(at: due) { [weak self] in self?.route(.wake) }
    }

    private func perform(
        _ effect: PartitionRouter.Effect, from source: RequestSource, in batch: inout FrameBatch
    ) -> PartitionRouter.Input? {
        switch effect {
        case .submit(let request, let partition):
            let isTaken = self.surroundings.submit(request, to: partition, from: source)
            guard !isTaken, let number = request.number else { return nil }
            return .unsent(number)
        case .send(let frame, let number, let node):
            if case .message = frame {
                batch.add(self.surroundings.encode(frame, number: number), to: node)
                return nil
            }
            batch.send()
            guard !self.surroundings.send(frame, number: number, to: node) else { return nil }
            switch frame {
            // A delivery that is lost is delivered again by its lead; who lacks an answer asks again.
            case .delivery, .answer: return nil
            case .message, .openSession, .deliveryAnswer, .relay: return .unsent(number)
            }
        case .accepted(let number, let id): self.surroundings.answer(number, .accepted(id))
        case .ended(let number, let id, let outcome): self.surroundings.answer(number, .outcome(id, outcome))
        case .replied(let number, let id, let body, let position):
            self.surroundings.answer(number, .reply(id, body, at: position))
        }
        return nil
    }

    // MARK: What leads want

    func perform(_ outputs: [(group: GroupID, output: PartitionOutput)]) -> [ShardInput<PartitionRequest>] {
        var inputs: [ShardInput<PartitionRequest>] = []
        var answers: [PartitionRouter.Input] = []
        var batch = self.surroundings.makeBatch()
        for (group, output) in outputs {
            // Frames to one peer keep their order.
            if !output.sharesFrames { batch.send() }
            switch output {
            case .answer(let requester, let answer):
                if let local = self.answer(requester, answer, in: &batch) { answers.append(local) }
            case .run(let order, let host):
                if order.number == 1 { self.surroundings.evictor.noteActivation() }
                guard let actor = self.kinds.inlineActor(at: order.path) else {
                    self.surroundings.hosting?.run(order, on: host, of: group, in: &batch)
                    continue
                }
                let wall = self.clock().wall
                let report = self.state.withLock { $0.inline.run(order, actor, of: group, at: wall) }
                inputs.append(.request(group, report))
            case .release(let activation, let path, let host):
                if self.kinds.inlineActor(at: path) != nil {
                    self.state.withLock { $0.inline.release(activation, of: group) }
                } else {
                    self.surroundings.hosting?.send(.release(activation, path), of: group, to: host.node)
                }
            case .check(let activation, let path, let order, let host):
                self.surroundings.hosting?.send(.check(activation, path, order: order), of: group, to: host.node)
            case .page(let activation, let path, let page, let host):
                self.surroundings.hosting?.send(.page(activation, path, page), of: group, to: host.node)
            case .place(let query): self.surroundings.hosting?.place(query, of: group)
            case .deliver(let delivery, let destination, let isUnheard):
                self.surroundings.service(of: destination)?.route(
                    .deliver(delivery, to: destination, isUnheard: isUnheard))
            case .deliveryAnswer(let answer, let route): self.answer(answer, to: route)
            case .drained: self.surroundings.drained(group)
            case .noted(let note): self.surroundings.note(note, of: group)
            case .declined: self.surroundings.declined(group)
            case .events(_, let events): for event in events { self.surroundings.notify(event) }
            }
        }
        batch.send()
        self.route(answers)
        return inputs
    }

    /// Returns what the own router is to be told, for all that there is at once.
    private func answer(_ requester: Requester, _ answer: PartitionAnswer, in batch: inout FrameBatch)
        -> PartitionRouter.Input?
    {
        guard let node = requester.node else {
            guard !self.surroundings.operated(requester.number, answer) else { return nil }
            return .answer(requester.number, answer, from: self.local)
        }
        // Who does not hear it asks again, under the same place in a session.
        batch.add(self.surroundings.encode(.answer(answer), number: requester.number), to: node)
        return nil
    }

    /// The route of a delivery names the partition that it came from.
    private func answer(_ answer: DeliveryAnswer, to route: Requester) {
        guard let node = route.node else {
            _ = self.surroundings.submit(
                .delivered(answer), to: Partition(index: UInt16(truncatingIfNeeded: route.number)))
            return
        }
        let leader = answer.verdict == .later ? self.leader(of: answer.destination) : nil
        _ = self.surroundings.send(.deliveryAnswer(answer, leader: leader), number: route.number, to: node)
    }

    // MARK: What the shard tells

    func strayed(_ requests: [(group: GroupID, request: PartitionRequest)]) {
        for (group, request) in requests {
            guard let partition = FirstGroups.partition(of: group) else { continue }
            switch request {
            case .message(let request), .refused(let request, _): self.refer(request.requester, partition)
            case .openSession(let requester), .deadLetters(_, let requester), .erase(_, let requester),
                .repair(_, _, let requester):
                self.refer(requester, partition)
            case .delivery(let delivery, let route):
                self.answer(
                    DeliveryAnswer(destination: partition, stream: delivery.delivery.stream, verdict: .later), to: route
                )
            // So that the end of the handover is told.
            case .drain, .drainIfIdle: self.surroundings.drained(group)
            case .vacancy(let id, let path):
                self.surroundings.hosting?.send(.release(id, path), of: group, to: self.local)
            default: break
            }
        }
    }

    /// To whoever this node takes for the leader.
    private func refer(_ requester: Requester, _ partition: Partition) {
        let leader = requester.node == nil ? nil : self.leader(of: partition).flatMap { $0 == self.local ? nil : $0 }
        var batch = self.surroundings.makeBatch()
        if let local = self.answer(requester, .elsewhere(leader), in: &batch) { self.route(local) }
        batch.send()
    }

    func changed(_ roles: [ShardTurn<PartitionRequest, PartitionOutput>.RoleChange]) {
        for change in roles {
            guard let partition = FirstGroups.partition(of: change.group) else { continue }
            let leader = change.leader(seenFrom: self.local)
            self.surroundings.note(partition, leader: leader, in: change.term)
            self.route(.leader(partition, leader))
        }
    }

    func done(_ results: [(id: UInt64, result: GroupCommandResult)]) {
        for (id, result) in results { self.surroundings.done(id, result) }
    }
}

extension PartitionOutput {
    /// Whether its frames go into a `FrameBatch`.
    fileprivate var sharesFrames: Bool {
        switch self {
        case .answer, .run: true
        default: false
        }
    }
}

extension PartitionRequest {
    /// The request's number, if a requester waits for the answer.
    fileprivate var number: UInt64? {
        switch self {
        case .message(let request), .refused(let request, _): request.requester.number
        case .openSession(let requester), .deadLetters(_, let requester): requester.number
        default: nil
        }
    }
}
