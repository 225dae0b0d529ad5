internal import MeshCore
internal import MeshMailboxes

// What comes back, and what does not.
extension PartitionRouter {
    mutating func answered(
        _ number: UInt64, _ answer: PartitionAnswer, from node: NodeID, at moment: Moment, into effects: inout [Effect]
    ) {
        guard let attempt = self.tries[number], attempt.node == node else { return }
        if node != self.local {
            self.heardAt[node] = moment.now
            self.heard(node)
        }
        self.answered(attempt, number, answer, from: node, at: moment, into: &effects)
    }

    private mutating func answered(
        _ attempt: Try, _ number: UInt64, _ answer: PartitionAnswer, from node: NodeID, at moment: Moment,
        into effects: inout [Effect]
    ) {
        let isWordOfLeader = answer.isWordOfLeader && !attempt.isRelayed
        switch attempt.purpose {
        case .relay(let relay): self.passBack(answer, of: number, to: relay, into: &effects)
        case .session(let partition):
            self.tries[number] = nil
            if isWordOfLeader { self.take(node, forLeaderOf: partition) }
            if answer.isWordOfLeader { self.endSearch(in: partition, at: moment.now) }
            self.answered(session: answer, of: partition, from: node, at: moment, into: &effects)
        case .message(let pending):
            if isWordOfLeader { self.take(node, forLeaderOf: pending.request.partition) }
            if answer.isWordOfLeader { self.endSearch(in: pending.request.partition, at: moment.now) }
            if case .accepted(let id) = answer { return self.accepted(pending, id, at: moment, into: &effects) }
            // An older try says nothing new, unless it says how it ended.
            let isCurrent = self.forget(number, of: pending)
            self.ended(pending, answer, isCurrent: isCurrent, from: node, at: moment, into: &effects)
        }
    }

    /// Unless somebody who knows better has said who it is.
    private mutating func take(_ node: NodeID, forLeaderOf partition: Partition) {
        let destination = self.destination(partition)
        if destination.leader == nil { destination.leader = node }
    }

    /// What one request has found, the others do not wait for.
    private mutating func endSearch(in partition: Partition, at now: Instant) {
        let destination = self.destination(partition)
        defer { destination.search.end() }
        guard destination.search.isLong(at: now) else { return }
        for number in destination.requests.sorted() {
            guard let pending = self.request(number), pending.pausedUntil != nil else { continue }
            pending.pausedUntil = now
            self.note(.pause(number), due: now)
        }
        self.reopenSessions(with: partition, at: now)
    }

    /// Returns whether it was the latest.
    private mutating func forget(_ attempt: UInt64, of pending: Pending) -> Bool {
        self.tries[attempt] = nil
        guard pending.current == attempt else {
            pending.earlier.removeAll { $0 == attempt }
            return false
        }
        pending.current = nil
        return true
    }

    private mutating func ended(
        _ pending: Pending, _ answer: PartitionAnswer, isCurrent: Bool, from node: NodeID, at moment: Moment,
        into effects: inout [Effect]
    ) {
        switch answer {
        case .accepted: break
        case .outcome(let id, .reply(let body)):
            self.settle(pending, used: true, at: moment, into: &effects)
            self.end(pending, id, .reply(body), at: moment, into: &effects)
        case .reply(let id, let body, let position):
            self.settle(pending, used: true, at: moment, into: &effects)
            effects.append(.replied(pending.number, id, body, at: position))
            self.remove(pending, at: moment, into: &effects)
        case .outcome(let id, .failed(let error)):
            self.failed(pending, id, error, isCurrent: isCurrent, at: moment, into: &effects)
        case .refused(let error):
            self.failed(pending, pending.id, error, isCurrent: isCurrent, at: moment, into: &effects)
        case .sessionExpired, .outOfOrder:
            if isCurrent { self.sessionIsGone(pending, at: moment, into: &effects) }
        case .elsewhere(let leader):
            guard isCurrent else { return }
            let direction = self.believe(leader, of: pending.request.partition, toldBy: node, at: moment.now)
            self.goOn(pending, after: node, direction, at: moment, into: &effects)
        case .session, .deadLetters, .erased, .repaired: break
        }
    }

    enum Direction {
        case toLeader
        case through(NodeID)
        case unknown
    }

    /// What another node says counts only where nobody here knows better; it may be older than what it replaces, and then
    /// costs one more question. Returns whether there is somebody else to go to.
    mutating func believe(
        _ leader: NodeID?, of partition: Partition, toldBy node: NodeID, at now: Instant
    ) -> Direction {
        // It was elected and is not ready yet. Nobody would say so a second time.
        guard leader != node else { return .unknown }
        // Whether this node leads its own replica says first, and others are late.
        if node != self.local, self.leader(of: partition) == self.local { return .toLeader }
        let leader = leader == self.local ? nil : leader
        let destination = self.destination(partition)
        if let leader, !self.isSilent(leader, at: now) {
            destination.leader = leader
            return .toLeader
        }
        if destination.leader == node { destination.leader = nil }
        // Whoever names a leader that is not heard here may hear it, or has not noticed yet.
        return leader != nil && node != self.local ? .through(node) : .unknown
    }

    /// To whoever was named, at once; otherwise after a pause, or when a leader is heard of. That this node does not know costs
    /// none.
    private mutating func goOn(
        _ pending: Pending, after node: NodeID, _ direction: Direction, at moment: Moment, into effects: inout [Effect]
    ) {
        pending.hops += 1
        let mayHop = pending.hops <= Self.hopsMax
        switch direction {
        case .toLeader where mayHop: self.advance(pending, at: moment, into: &effects)
        case .through(let relay):
            pending.relay = relay
            if mayHop {
                self.advance(pending, at: moment, into: &effects)
            } else {
                self.pause(pending, for: Self.pause, at: moment)
            }
        case .toLeader: self.pause(pending, for: Self.pause, at: moment)
        case .unknown:
            if self.asksOthers(about: pending.request.partition, after: node, at: moment.now) {
                self.advance(pending, at: moment, into: &effects)
            } else {
                let pause = self.destination(pending.request.partition).search.failed(at: moment.now)
                self.pause(pending, for: Self.pause, atLeast: pause, at: moment)
            }
        }
    }

    /// This node was asked in vain, and the next is another; unless there is an election, which is over sooner.
    func asksOthers(about partition: Partition, after node: NodeID, at now: Instant) -> Bool {
        guard node == self.local, let destination = self.destinations[partition] else { return false }
        return destination.leader == nil && destination.electsUntil <= now && self.hasOthers
    }

    private mutating func pause(
        _ pending: Pending, for pause: Duration, atLeast least: Duration = .zero, at moment: Moment
    ) {
        let doublings = min(max(0, pending.pauses - Self.shortPauses), Self.doublingsMax)
        pending.pauses += 1
        let until = moment.now + max(pause * (1 << doublings), least)
        pending.pausedUntil = until
        self.note(.pause(pending.number), due: until)
    }

    private mutating func accepted(
        _ pending: Pending, _ id: MessageID, at moment: Moment, into effects: inout [Effect]
    ) {
        // It waits for the first under its key, which may yet expire and leave nothing of either.
        if pending.wantsOutcome, id != pending.id {
            pending.isUnknown = true
            return
        }
        self.settle(pending, used: true, at: moment, into: &effects)
        if !pending.isAccepted { effects.append(.accepted(pending.number, id)) }
        pending.isAccepted = true
        if !pending.wantsOutcome { self.remove(pending, at: moment, into: &effects) }
    }

    private mutating func failed(
        _ pending: Pending, _ id: MessageID, _ error: MeshError, isCurrent: Bool, at moment: Moment,
        into effects: inout [Effect]
    ) {
        switch error.accepted {
        case .yes:
            self.settle(pending, used: true, at: moment, into: &effects)
            if id == pending.id { pending.isAccepted = true }
            // What came of it is asked for like what became of a try that was lost.
            pending.isUnknown = true
        case .unknown: pending.isUnknown = true
        case .no: break
        }
        if error == .slotRequired { pending.letter.revealSlot() }
        // Such an error concerns the leader, not the message, and a retry may reach a different leader.
        let isPassing = error.code == .unavailable && error.retryAfter != nil
        let mayRepeat = error.accepted == .no || pending.isRepeatable
        if isPassing, mayRepeat {
            guard isCurrent else { return }
            return self.pause(pending, for: min(error.retryAfter ?? Self.pause, Self.pause), at: moment)
        }
        // A try that did nothing says nothing of those that were lost.
        if !isCurrent, error.accepted == .no { return }
        var told = error
        if error.accepted == .no {
            if pending.isAccepted { told.accepted = .yes } else if pending.isUnknown { told.accepted = .unknown }
        }
        self.end(pending, id, .failed(told), at: moment, into: &effects)
    }

    /// The number of the request means nothing any more. Its first try is sent again under another; what became of an earlier
    /// one nobody can say.
    private mutating func sessionIsGone(_ pending: Pending, at moment: Moment, into effects: inout [Effect]) {
        self.drop(pending, at: moment, into: &effects)
        guard pending.isUnknown || pending.isAccepted else {
            pending.place = nil
            return self.advance(pending, at: moment, into: &effects)
        }
        let error = MeshError(
            .unavailable, "the outcome of the message to \(pending.path) is no longer known",
            hint: "if a duplicate is acceptable, send it again with an idempotency key",
            accepted: pending.isAccepted ? .yes : .unknown)
        self.end(pending, pending.id, .failed(error), at: moment, into: &effects)
    }

    // MARK: Ends

    /// What became of the place in the session is known: it was used, or it never will be.
    private mutating func settle(
        _ pending: Pending, used: Bool, at moment: Moment, into effects: inout [Effect]
    ) {
        guard pending.holdsSlot, let place = pending.place else { return }
        pending.holdsSlot = false
        let destination = self.destination(pending.request.partition)
        destination.slots.give(
            back: SessionSlots.Slot(session: place.session, next: used ? place.number + 1 : place.number))
        self.serveLine(of: destination, at: moment, into: &effects)
    }

    private mutating func drop(_ pending: Pending, at moment: Moment, into effects: inout [Effect]) {
        guard pending.holdsSlot else { return }
        pending.holdsSlot = false
        self.destination(pending.request.partition).slots.give(back: nil)
        self.openSessions(with: pending.request.partition, at: moment, into: &effects)
    }

    private mutating func end(
        _ pending: Pending, _ id: MessageID, _ outcome: Outcome, at moment: Moment, into effects: inout [Effect]
    ) {
        effects.append(.ended(pending.number, id, outcome))
        self.remove(pending, at: moment, into: &effects)
    }

    mutating func remove(_ pending: Pending, at moment: Moment, into effects: inout [Effect]) {
        if pending.holdsSlot {
            // Only one that was tried once, and whose try is over, can have its number used again.
            if pending.isUnknown || pending.current != nil {
                self.drop(pending, at: moment, into: &effects)
            } else {
                self.settle(pending, used: false, at: moment, into: &effects)
            }
        }
        if pending.place == nil { self.destination(pending.request.partition).slots.leave(pending.number) }
        if let current = pending.current.take() { self.tries[current] = nil }
        for attempt in pending.earlier { self.tries[attempt] = nil }
        self.forget(pending)
    }

    mutating func serveLine(
        of destination: Destination, at moment: Moment, into effects: inout [Effect]
    ) {
        while let next = destination.slots.nextInLine() {
            if let pending = self.request(next) { self.advance(pending, at: moment, into: &effects) }
        }
    }

    // MARK: What does not come back

    mutating func unsent(_ number: UInt64, at moment: Moment, into effects: inout [Effect]) {
        guard let attempt = self.tries[number] else { return }
        // A shard that is full leads no less for that.
        let leader = attempt.node == self.local ? self.local : nil
        // It was not heard by this.
        self.answered(attempt, number, .elsewhere(leader), from: attempt.node, at: moment, into: &effects)
    }

    mutating func disconnected(_ node: NodeID, at moment: Moment, into effects: inout [Effect]) {
        self.avoidedUntil[node] = moment.now + Self.silence
        for destination in self.destinations.values where destination.leader == node { destination.leader = nil }
        for number in self.tries.keys.sorted() where self.tries[number]?.node == node {
            self.lost(number, at: moment, into: &effects)
        }
    }

    /// The answer to a try will not come; what it did nobody knows.
    private mutating func lost(_ number: UInt64, at moment: Moment, into effects: inout [Effect]) {
        guard let attempt = self.tries[number] else { return }
        switch attempt.purpose {
        case .relay: self.endRelay(number)
        case .session(let partition):
            self.tries[number] = nil
            self.destination(partition).slots.notOpened(by: attempt.node)
            self.reopenSessions(with: partition, at: moment.now + Self.pause)
        case .message(let pending):
            pending.isUnknown = true
            guard self.forget(number, of: pending) else { return }
            if pending.isRepeatable { return self.pause(pending, for: Self.pause, at: moment) }
            let error = MeshError(
                .unavailable, "the connection to the leader for \(pending.path) broke before it answered",
                hint: "send again with the same idempotency key, if there was one",
                accepted: pending.isAccepted ? .yes : .unknown, retryAfter: .seconds(1))
            self.end(pending, pending.id, .failed(error), at: moment, into: &effects)
        }
    }

    // MARK: Time

    mutating func wake(at moment: Moment, into effects: inout [Effect]) {
        while let wake = self.wakes.popDue(at: moment.now) {
            switch wake {
            case .deadline(let number): self.expire(number, at: moment, into: &effects)
            case .pause(let number):
                guard let pending = self.request(number), let until = pending.pausedUntil, until <= moment.now else {
                    continue
                }
                self.advance(pending, at: moment, into: &effects)
            case .timeout(let attempt): self.timedOut(attempt, at: moment, into: &effects)
            case .session(let partition):
                let destination = self.destination(partition)
                guard let due = destination.reopensAt, due <= moment.now else { continue }
                destination.reopensAt = nil
                destination.slots.paused()
                self.openSessions(with: partition, at: moment, into: &effects)
            case .relay(let attempt): self.endRelay(attempt)
            }
        }
        // Nobody is woken for what has ended.
        while let next = self.wakes.first, !self.matters(next) { self.wakes.removeFirst() }
    }

    private mutating func expire(_ number: UInt64, at moment: Moment, into effects: inout [Effect]) {
        guard let pending = self.request(number), pending.request.deadline + Self.grace <= moment.now else { return }
        let isUnderWay = pending.isUnknown || pending.current != nil
        let reason =
            pending.current == nil && self.leader(of: pending.request.partition) == nil
            ? "; no leader of its partition was found" : ""
        let error = MeshError(
            .deadlineExceeded, "no answer from \(pending.path) before the deadline\(reason)",
            accepted: pending.isAccepted ? .yes : isUnderWay ? .unknown : .no)
        self.end(pending, pending.id, .failed(error), at: moment, into: &effects)
    }

    /// A node that hangs neither answers nor breaks its stream: somebody else may know who leads now.
    private mutating func timedOut(_ number: UInt64, at moment: Moment, into effects: inout [Effect]) {
        guard let attempt = self.tries[number], attempt.node != self.local else { return }
        if !attempt.isRelayed, self.heardAt[attempt.node].map({ $0 < attempt.begun }) ?? true {
            self.fellSilent(attempt.node, at: moment.now)
        }
        switch attempt.purpose {
        // Its sender has timeout of its own; the answer counts if it comes.
        case .relay: break
        case .session(let partition):
            self.giveUp(attempt.node, asLeaderOf: partition)
            self.lost(number, at: moment, into: &effects)
        case .message(let pending):
            guard pending.current == number, pending.isRepeatable else { return }
            self.giveUp(attempt.node, asLeaderOf: pending.request.partition)
            pending.isUnknown = true
            pending.leaveTry()
            pending.hops = 0
            pending.timeouts += 1
            self.advance(pending, at: moment, into: &effects)
        }
    }

    private mutating func giveUp(_ node: NodeID, asLeaderOf partition: Partition) {
        let destination = self.destination(partition)
        if destination.leader == node { destination.leader = nil }
    }
}

extension PartitionAnswer {
    /// Nobody else would have said so. A node without a replica learns in no other way who leads.
    fileprivate var isWordOfLeader: Bool {
        switch self {
        case .accepted, .outcome, .reply, .session, .sessionExpired, .outOfOrder: true
        case .refused(let error): error.code == .notFound
        case .elsewhere, .deadLetters, .erased, .repaired: false
        }
    }
}
