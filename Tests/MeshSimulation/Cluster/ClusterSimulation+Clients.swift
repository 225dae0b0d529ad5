internal import HeapModule
internal import MeshCore
internal import MeshMailboxes
internal import MeshRuntime

/// Clients: what they want, whom they ask, and what they make of the answers.
extension ClusterSimulation {
    /// An attempt is over for its client after this.
    private static var attemptTimeout: Duration { .seconds(3) }
    /// Past its deadline a router may take so long to say so: a grace of its own, clocks that drift, threads that wait.
    private static var routerSlack: Duration { .milliseconds(500) }

    /// After this an impatient client begins no further try: one that was lost is repeated once.
    private static var waitLimit: Duration { .seconds(4) }

    /// An open loop (Schroeder et al., NSDI 2006): operations arrive at their rate however the mesh fares, each with a client that
    /// has nothing else to do.
    mutating func arrive() {
        guard self.now < self.scenario.quietAt else { return }
        let gapMax = Duration.nanoseconds(2_000_000_000 / self.scenario.operations)
        if self.scenario.hasMethods { self.disturb(self.ledgerLoad.ledger) }
        self.deliverLateCopy()
        let gap =
            self.scenario.hasMethods
            ? self.ledgerLoad.nextGap(upTo: gapMax, random: &self.random) : self.random.duration(in: .zero...gapMax)
        self.queue.schedule(.arrival, at: self.now + gap)
        let client = self.idleClients.popMin() ?? self.clients.count
        if client == self.clients.count { self.clients.append(ClusterClient(number: client, name: self.newName())) }
        // What a resting group does not get the others do, if there are any.
        for _ in 0..<16 {
            guard let operation = self.draw(for: client) else { continue }
            self.clients[client].operation = operation
            self.counters.operations += 1
            if operation.surelyWrites {
                self.askedAt[operation.partition.group] = self.now
                self.hung.unconfirmed[operation.partition, default: (self.now, 0)].count += 1
            }
            return self.attempt(client)
        }
        self.idleClients.insert(client)
    }

    private mutating func newName() -> UInt32 {
        self.lastName += 1
        return self.lastName
    }

    // MARK: Drawing

    /// Nil: the group rests.
    private mutating func draw(for client: Int) -> ClusterOperation? {
        let intent = self.drawIntent(for: client)
        guard let object = intent.object else { return nil }
        let (path, partition) = self.address(of: object)
        guard !self.isResting(partition) else { return nil }
        if self.clients[client].manner == .session, self.clients[client].sessions[partition] == nil {
            return ClusterOperation(.session, partition: partition, begun: self.now)
        }
        let operation = ClusterOperation(intent, partition: partition, begun: self.now)
        if case .send(let stops) = intent, let last = stops.last {
            self.clients[client].sent[Int(last.origin)] = last.number
        }
        var message = Message(id: MessageID(using: &self.random), body: ClusterOperation.body(of: intent))
        let call = operation.ledgerCall
        if let call { self.ledgers.began(call, at: self.now) }
        // A node sends a read without a key or a session.
        switch call?.isRead == true ? .plain : self.clients[client].manner {
        case .plain, .routed: break
        case .keyed, .stubborn:
            let slotKey = self.usesSlots(client) ? self.clients[client].slot.key(of: client) : nil
            let key = slotKey ?? "\(call?.request.number ?? Int(self.lastValue))"
            message.idempotency = Fingerprint(ofKey: key, path: path)
            operation.slot = KeySlot(key: key, path: path)
        case .session:
            operation.request = self.clients[client].sessions[partition].map {
                Enqueue.Request(session: $0.id, number: $0.next)
            }
        }
        operation.letter = Letter(path, Envelope(message, kind: operation.kind, priority: call?.priority ?? .normal))
        return operation
    }

    private mutating func address(of object: ClusterOperation.Object) -> (ActorPath, Partition) {
        if let known = self.addresses[object] { return known }
        let address = (object.path, self.placement.partition(of: object.path))
        self.addresses[object] = address
        return address
    }

    private mutating func drawIntent(for client: Int) -> ClusterOperation.Intent {
        self.lastValue += 1
        let value = self.lastValue
        if self.scenario.hasMethods {
            let hasKey = [.keyed, .stubborn].contains(self.clients[client].manner) && !self.usesSlots(client)
            return .ledger(self.ledgerLoad.draw(Int(value), hasKey: hasKey, random: &self.random))
        }
        let generation = Int(self.now.nanoseconds) / Int(ClusterOperation.generation.nanoseconds)
        let register = generation * ClusterOperation.registers + self.drawObject(of: ClusterOperation.registers)
        let queue = generation * ClusterOperation.queues + self.drawObject(of: ClusterOperation.queues)
        switch self.random.below(20) {
        case 0..<5: return .register(register, .read(nil))
        case 5..<7: return .register(register, .write(value))
        case 7:
            let old = self.clients[client].seen[register] ?? 0
            return .register(register, .cas(old: old, new: value, answer: nil))
        case 8..<10: return .queue(queue, .push(value))
        case 10..<12: return .queue(queue, .pop(nil))
        case 12..<14: return .add(counter: self.drawObject(of: ClusterOperation.counters), 1 + Int64(value % 3))
        default:
            let origin = self.drawObject(of: ChainActor.count)
            let detour = ChainActor.Detour(rawValue: UInt8(self.random.below(3))) ?? .none
            let stop = ChainActor.Stop(
                client: self.clients[client].name, origin: UInt16(origin),
                number: (self.clients[client].sent[origin] ?? 0) + 1, hops: UInt8(self.random.below(4)),
                detour: detour)
            let count = self.random.below(8) == 0 ? UInt64(2 + value % 3) : 1
            return .send(
                (0..<count).map { place in
                    var next = stop
                    next.number += place
                    return next
                })
        }
    }

    /// In half of the runs half of all that is asked is asked of one object of each sort, so that turns of an actor are run on
    /// top of turns that are not committed yet.
    private mutating func drawObject(of count: Int) -> Int {
        self.hasFavourites && self.random.below(2) == 0 ? 0 : self.random.below(count)
    }

    /// Groups rest four of every eight seconds, except at the end.
    private func isResting(_ partition: Partition) -> Bool {
        guard self.plan.kinds.contains(.idle), self.now < self.scenario.healAt else { return false }
        let second = Int(self.now.nanoseconds / 1_000_000_000)
        // Now and then somebody asks anyway.
        return (second + 2 * Int(partition.index)) % 8 >= 4 && self.now.nanoseconds % 64 != 0
    }

    // MARK: Asking

    /// At any node that runs; it sends the request on to who leads, as far as it knows.
    mutating func attempt(_ client: Int) {
        guard let operation = self.clients[client].operation else { return }
        guard self.hosts.indices.contains(where: { self.isRunning($0) }) else {
            return self.again(client, after: .milliseconds(100))
        }
        var host: Int
        repeat { host = self.random.below(self.hosts.count) } while !self.isRunning(host)
        guard let process = self.hosts[host].process else { return }
        self.lastAttempt += 1
        operation.attempt = self.lastAttempt
        operation.tries += 1
        let partition = operation.partition
        if self.clients[client].manner.isRouted {
            return self.route(client, operation, partition, through: process, on: host)
        }
        let target = operation.target ?? self.guess(partition, process)
        operation.target = nil
        var isRetry = operation.isUncertain
        if isRetry, self.clients[client].manner == .keyed, self.random.below(2) == 0 {
            // As another process asks that has the key, and knows of no try before.
            operation.letter?.envelope.message.id = MessageID(using: &self.random)
            isRetry = false
        }
        self.assignSlot(to: operation, on: host)
        self.attempts[self.lastAttempt] = Attempt(client: client, host: host, life: process.life)
        var frame = PartitionFrame.openSession(partition)
        if let letter = operation.letter {
            let ask = PartitionFrame.Ask(
                letter, session: operation.request, delivery: .durable, isRetry: isRetry,
                waitLimit: .milliseconds(2_500)
            )
            frame = .message(ask, partition)
        }
        self.tell(frame, number: self.lastAttempt, to: target, from: host)
        self.queue.schedule(.timeout(client, attempt: self.lastAttempt), at: self.now + Self.attemptTimeout)
    }

    /// Who leads, as far as a node knows; anybody, if it does not.
    private mutating func guess(_ partition: Partition, _ process: ClusterProcess) -> NodeID {
        if self.random.below(64) != 0, let known = process.leader(of: partition), self.places[known] != nil {
            return known
        }
        return process.alive.randomElement(using: &self.random) ?? process.id
    }

    private mutating func route(
        _ client: Int, _ operation: ClusterOperation, _ partition: Partition, through process: ClusterProcess,
        on host: Int
    ) {
        guard var letter = operation.letter else { return }
        // One call in four has between a millisecond and a second, and so may expire wherever it waits.
        let isHasty = operation.isAsk && self.random.below(4) == 0
        let limit = isHasty ? .milliseconds(1 << self.random.below(11)) : Self.attemptTimeout
        let moment = self.moment(on: host)
        letter.envelope.message.id = MessageID(using: &self.random)
        if operation.isAsk { letter.envelope.message.deadline = moment.wall + UInt64(limit.nanoseconds / 1_000_000) }
        operation.letter = letter
        self.assignSlot(to: operation, on: host)
        letter = operation.letter ?? letter
        operation.hasTimeUntil = self.now + .nanoseconds(limit.nanoseconds / 2)
        self.attempts[operation.attempt] = Attempt(client: client, host: host, life: process.life)
        let isRead =
            if case .register(_, .read) = operation.intent { true } else { operation.ledgerCall?.isRead == true }
        let request = PartitionRouter.Request(
            number: operation.attempt, partition: partition, letter: letter, delivery: .durable,
            deadline: moment.now + limit, isRead: isRead && letter.envelope.message.idempotency == nil,
            isMethodRead: operation.ledgerCall?.isRead == true)
        self.queue.schedule(
            .timeout(client, attempt: operation.attempt), at: self.now + Self.attemptTimeout + Self.routerSlack)
        self.route(.request(request), of: partition, on: host)
    }

    private mutating func again(_ client: Int, after delay: Duration) {
        guard let operation = self.clients[client].operation else { return }
        // No answer to that try counts any more.
        self.attempts[operation.attempt] = nil
        let isPatient = self.clients[client].isPatient
        // A crowd backs off.
        let time = self.now + (isPatient ? delay : delay * (1 << min(operation.tries, 5)))
        guard isPatient || time < min(operation.begun + Self.waitLimit, self.scenario.quietAt) else {
            return self.end(client, operation.isUncertain ? .unknown : .failed)
        }
        self.queue.schedule(.attempt(client, after: operation.attempt), at: time)
    }

    mutating func attempt(_ client: Int, after attempt: UInt64) {
        guard self.clients[client].operation?.attempt == attempt else { return }
        self.attempt(client)
    }

    mutating func timeout(_ client: Int, attempt: UInt64) {
        // Otherwise it was answered.
        guard let asked = self.attempts[attempt] else { return }
        if self.clients[client].manner.isRouted { return self.routerIsSilent(asked, attempt) }
        self.attempts[attempt] = nil
        self.uncertain(client, after: .milliseconds(10))
    }

    /// Past the deadline: the node that was asked is gone, or stopped, or has broken its word.
    private mutating func routerIsSilent(_ asked: Attempt, _ attempt: UInt64) {
        let client = asked.client
        guard let process = self.hosts[asked.host].process,
            process.life == asked.life
        else {
            self.attempts[attempt] = nil
            return self.uncertain(client, after: .milliseconds(10))
        }
        if let until = process.pausedUntil {
            // The end of all faults ends it sooner.
            let goesOnAt = until > self.scenario.healAt ? max(self.now, self.scenario.healAt) : until
            return self.queue.schedule(.timeout(client, attempt: attempt), at: goesOnAt + Self.routerSlack)
        }
        self.partitions.report(
            "routers answer by the deadline", at: self.now, host: asked.host,
            "client \(client) waits for \(self.clients[client].operation.map { "\($0.intent)" } ?? "nothing")")
    }

    // MARK: Answers of routers

    mutating func accepted(_ number: UInt64, on host: Int) {
        guard let attempt = self.attempts[number], self.clients[attempt.client].operation?.isAsk == false else {
            return
        }
        self.end(attempt.client, .done([]))
    }

    mutating func ended(_ number: UInt64, _ id: MessageID, _ outcome: Outcome, on host: Int) {
        guard let attempt = self.attempts.removeValue(forKey: number),
            let operation = self.clients[attempt.client].operation
        else {
            return
        }
        if case .failed(let error) = outcome, self.endsByRefusal(attempt.client, operation, error) { return }
        switch outcome {
        case .reply(let body): self.end(attempt.client, .done(body))
        case .failed(let error) where self.clients[attempt.client].manner == .stubborn:
            let isOfAnother = id != operation.letter?.envelope.message.id
            if error.code == .deadlineExceeded, isOfAnother, self.now < operation.hasTimeUntil {
                self.partitions.report("a repetition has its own deadline", at: self.now, host: host, "\(error)")
            }
            self.failed(attempt.client, operation, error)
        case .failed(let error):
            switch error.accepted {
            case .no: self.end(attempt.client, .failed)
            case .yes where !operation.isAsk: self.end(attempt.client, .done([]))
            case .yes, .unknown: self.end(attempt.client, .unknown)
            }
        }
    }

    // MARK: Answers

    mutating func answered(_ number: UInt64, _ answer: PartitionAnswer, on host: Int) {
        guard let attempt = self.attempts[number], attempt.host == host,
            self.hosts[host].process?.life == attempt.life,
            let operation = self.clients[attempt.client].operation, operation.attempt == number
        else { return }
        let client = attempt.client
        switch answer {
        case .accepted:
            if !operation.isAsk { self.end(client, .done([])) }
        case .outcome(_, .reply(let body)): self.end(client, .done(body))
        case .reply(_, let body, let position):
            self.note(reply: body, at: position, to: number)
            self.end(client, .done(body))
        case .outcome(_, .failed(let error)):
            if !self.endsByRefusal(client, operation, error) { self.failed(client, operation, error) }
        case .session(let id?):
            self.clients[client].sessions[operation.partition] = ClusterClient.Session(id: id)
            self.counters.sessions += 1
            self.end(client, .done([]))
        case .sessionExpired:
            self.partitions.report("sessions are kept", at: self.now, "the session for \(operation.intent) is expired")
        case .outOfOrder(_, let expected):
            self.partitions.report(
                "sessions know what was acknowledged", at: self.now,
                "client \(client) is at \(operation.request?.number ?? 0), the partition expects \(expected)")
        case .elsewhere(let node):
            operation.target = node
            // Whoever was named may not be ready.
            let isLost = node == nil || operation.tries % 4 == 3
            self.again(client, after: isLost ? .milliseconds(50) : .microseconds(300))
        case .refused, .session(nil): self.again(client, after: .milliseconds(100))
        case .deadLetters, .erased, .repaired: break
        }
    }

    /// A ledger's refusal names the entry that it has seen, so it counts as a reply. Other errors are only checked here.
    private mutating func endsByRefusal(_ client: Int, _ operation: ClusterOperation, _ error: MeshError) -> Bool {
        guard let call = operation.ledgerCall else { return false }
        self.narrate(0, operation.partition.group, "\(call.request) fails: \(error), accepted \(error.accepted)")
        if error.accepted == .no, !operation.isUncertain {
            self.watchLedgers { watch throws(LedgerWatch.Finding) in try watch.denied(call) }
        }
        guard let cause = error.cause, cause.isRefusal else { return false }
        self.end(client, .done(Array(cause.code.utf8)))
        return true
    }

    private mutating func failed(_ client: Int, _ operation: ClusterOperation, _ error: MeshError) {
        let pause = error.retryAfter ?? .milliseconds(50)
        self.noteSlotError(error, of: operation)
        switch error.accepted {
        case .yes where !operation.isAsk: self.end(client, .done([]))
        case .yes:
            let mayAskAgain = operation.letter?.envelope.message.idempotency != nil && error.code != .handlerFailed
            mayAskAgain ? self.uncertain(client, after: pause) : self.end(client, .unknown)
        case .unknown: self.uncertain(client, after: pause)
        case .no:
            if error.code == .conflict {
                self.partitions.report("keys stand for bodies", at: self.now, "client \(client): \(error)")
            }
            let givesUp = self.clients[client].manner == .plain && operation.tries >= 8
            givesUp ? self.end(client, .failed) : self.again(client, after: pause)
        }
    }

    /// It may have been done. Who has nothing that tells a repetition apart does not repeat.
    private mutating func uncertain(_ client: Int, after pause: Duration) {
        guard let operation = self.clients[client].operation else { return }
        operation.isUncertain = true
        if [.plain, .routed].contains(self.clients[client].manner), operation.letter != nil {
            return self.end(client, .unknown)
        }
        self.counters.retries += 1
        self.again(client, after: pause)
    }

    private mutating func end(_ client: Int, _ end: ClusterOperation.End) {
        guard let operation = self.clients[client].operation else { return }
        self.clients[client].operation = nil
        self.attempts[operation.attempt] = nil
        if case (.send, .unknown) = (operation.intent, end) { self.clients[client].name = self.newName() }
        if operation.request != nil { self.clients[client].sessions[operation.partition]?.next += 1 }
        self.advanceSlot(of: client, after: operation, end)
        self.note(operation, end, of: client)
        self.trace.record(self.now.nanoseconds, UInt64(client), operation.attempt)
        if let text = self.history.record(operation, end, by: client, at: self.now) {
            self.partitions.report("answers make sense", at: self.now, text)
        }
        if let call = operation.ledgerCall {
            let now = self.now
            self.watchLedgers { watch throws(LedgerWatch.Finding) in try watch.ended(call, end, at: now) }
        }
        self.idleClients.insert(client)
    }

    private mutating func note(_ operation: ClusterOperation, _ end: ClusterOperation.End, of client: Int) {
        guard case .done(let body) = end else {
            self.counters.unanswered += 1
            return
        }
        if operation.surelyWrites { self.hung.unconfirmed[operation.partition] = nil }
        switch operation.intent {
        case .session: break
        case .register(let index, let intent):
            if let answer = BuiltInAnswer(body) { self.clients[client].seen[index] = ValueID(answer.value) }
            if case .read = intent { self.counters.reads += 1 } else { self.counters.writes += 1 }
        case .ledger(let call) where call.isRead: self.counters.reads += 1
        case .queue, .add, .send, .ledger: self.counters.writes += 1
        }
    }
}
