internal import MeshCore
internal import MeshMailboxes

// Networks break between two nodes, too, while a third one reaches both. Then a request goes to whoever named the leader that
// is not heard here, and it passes it on: one step, to the leader, and never to another relay.
extension PartitionRouter {
    /// A request of another node on its way to a leader that it does not reach.
    struct Relay: Sendable {
        var requester: NodeID
        /// The requester's number for it.
        var number: UInt64
        /// After the acceptance comes an outcome.
        var wantsOutcome: Bool
    }

    /// Under way; one more is sent back, and its sender asks somebody else.
    static let relaysMax = 1_024
    /// The upper limit on a relayed request's timeout, so that no relay stays pending forever.
    static let relayTimeMax = Duration.seconds(300)
    private static let sessionTime = Duration.seconds(10)

    mutating func relay(
        _ frame: PartitionFrame, _ number: UInt64, from requester: NodeID, at moment: Moment,
        into effects: inout [Effect]
    ) {
        let partition: Partition
        let waitLimit: Duration
        var wantsOutcome = false
        switch frame {
        case .message(let ask, let destination):
            partition = destination
            waitLimit = ask.waitLimit
            wantsOutcome = ask.letter.envelope.kind == .ask
        case .openSession(let destination):
            partition = destination
            waitLimit = Self.sessionTime
        case .answer, .delivery, .deliveryAnswer, .relay: return
        }
        guard let leader = self.leader(of: partition), leader != requester, leader != self.local,
            !self.isSilent(leader, at: moment.now), self.relayCount < Self.relaysMax
        else { return effects.append(.send(.answer(.elsewhere(nil)), number: number, to: requester)) }
        self.relayCount += 1
        let relay = Relay(requester: requester, number: number, wantsOutcome: wantsOutcome)
        let attempt = self.begin(.relay(relay), at: leader, timeouts: 0, at: moment)
        self.note(.relay(attempt), due: moment.now + min(waitLimit + Self.grace, Self.relayTimeMax))
        effects.append(.send(frame, number: attempt, to: leader))
    }

    /// The leader's word goes back as it came.
    mutating func passBack(
        _ answer: PartitionAnswer, of attempt: UInt64, to relay: Relay, into effects: inout [Effect]
    ) {
        effects.append(.send(.answer(answer), number: relay.number, to: relay.requester))
        if case .accepted = answer, relay.wantsOutcome { return }
        self.endRelay(attempt)
    }

    /// What became of it nobody here knows; who sent it asks again in its own time.
    mutating func endRelay(_ attempt: UInt64) {
        guard case .relay = self.tries[attempt]?.purpose else { return }
        self.tries[attempt] = nil
        self.relayCount -= 1
    }
}
