internal import MeshCore
internal import MeshMailboxes

// Sessions are opened for the requests that wait for one, and look for the leader as those do.
extension PartitionRouter {
    /// - Parameter relay: passes it on to the leader, which is not heard here.
    mutating func openSessions(
        with partition: Partition, through relay: NodeID? = nil, at moment: Moment, into effects: inout [Effect]
    ) {
        let destination = self.destination(partition)
        // One is enough to find out that there is a leader again.
        for _ in 0..<min(destination.slots.missing, destination.search.isLong(at: moment.now) ? 1 : .max) {
            destination.slots.beginOpening()
            let node = relay ?? self.target(of: partition, after: destination.slots.asked, at: moment.now)
            let id = self.begin(.session(partition), at: node, isRelayed: relay != nil, timeouts: 0, at: moment)
            if node == self.local {
                effects.append(.submit(.openSession(Requester(node: nil, number: id)), partition))
            } else {
                let frame = PartitionFrame.openSession(partition)
                effects.append(.send(relay == nil ? frame : .relay(frame), number: id, to: node))
            }
        }
        // The others do not depend on it: it may have gone to a node that hangs.
        if destination.slots.missing > 0 {
            self.reopenSessions(with: partition, at: moment.now + destination.search.pause(at: moment.now))
        }
    }

    mutating func answered(
        session answer: PartitionAnswer, of partition: Partition, from node: NodeID, at moment: Moment,
        into effects: inout [Effect]
    ) {
        let destination = self.destination(partition)
        switch answer {
        case .session(let session?):
            destination.slots.opened(session)
            self.serveLine(of: destination, at: moment, into: &effects)
        case .elsewhere(let leader):
            destination.slots.notOpened(by: node)
            let direction = self.believe(leader, of: partition, toldBy: node, at: moment.now)
            switch direction {
            case .through(let relay) where destination.slots.hop():
                self.openSessions(with: partition, through: relay, at: moment, into: &effects)
            case .toLeader where destination.slots.hop(): self.openSessions(with: partition, at: moment, into: &effects)
            case .unknown where self.asksOthers(about: partition, after: node, at: moment.now):
                self.openSessions(with: partition, at: moment, into: &effects)
            case .toLeader, .through: self.reopenSessions(with: partition, at: moment.now + Self.pause)
            case .unknown:
                self.reopenSessions(with: partition, at: moment.now + destination.search.failed(at: moment.now))
            }
        case .session(nil) where destination.slots.isEmpty:
            destination.slots.notOpened(by: node)
            // None of those that are open is ours: better one try than none.
            for number in destination.slots.nobodyElse() {
                guard let pending = self.request(number) else { continue }
                pending.goesWithout = true
                self.advance(pending, at: moment, into: &effects)
            }
        default:
            destination.slots.notOpened(by: node)
            self.reopenSessions(with: partition, at: moment.now + Self.pause)
        }
    }

    /// A former leader may hang. A session that it has opened all the same expires unused.
    mutating func abandonOpenings(with partition: Partition, exceptAt leader: NodeID) {
        let destination = self.destination(partition)
        guard destination.slots.opening > 0 else { return }
        let stale = self.tries.filter { _, attempt in
            if case .session(partition) = attempt.purpose { attempt.node != leader } else { false }
        }
        for (number, attempt) in stale.sorted(by: { $0.key < $1.key }) {
            self.tries[number] = nil
            destination.slots.notOpened(by: attempt.node)
        }
    }

    mutating func reopenSessions(with partition: Partition, at due: Instant) {
        let destination = self.destination(partition)
        guard due < destination.reopensAt ?? .distantFuture else { return }
        destination.reopensAt = due
        self.note(.session(partition), due: due)
    }
}
