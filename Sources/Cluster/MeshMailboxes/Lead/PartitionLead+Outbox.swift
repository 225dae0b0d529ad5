internal import MeshCore
internal import MeshRaft

// Messages between partitions: the lead's connection to its `Outbox`, and the receiving side, which needs no state.
extension PartitionLead {
    // MARK: Sending

    mutating func stepOutbox(
        _ input: Outbox.Input, over state: PartitionState, at now: Instant, into effects: inout Effects
    ) {
        var wanted: [Outbox.Effect] = []
        self.outbox.step(input, over: self.gauge(over: state), at: now, into: &wanted)
        for effect in wanted {
            switch effect {
            case .read(let read, let page): self.questions.read([page], for: .outbox(read), into: &effects)
            case .deliver(let delivery, let destination, let isUnheard):
                effects.put(.deliver(delivery, to: destination, isUnheard: isUnheard))
            case .acknowledge(let ack): self.entries.gather(.acknowledge(ack))
            case .resume(let sender): self.ring.add(sender, class: 1)
            }
        }
    }

    func gauge(over state: PartitionState) -> MailboxGauge {
        MailboxGauge(state: state, slots: self.slots, kinds: self.kinds)
    }

    func isHeldBack(_ path: ActorPath, over state: PartitionState) -> Bool {
        self.outbox.watches(path) && self.outbox.holdsBack(path, by: self.gauge(over: state))
    }

    // MARK: Receiving

    mutating func receive(
        _ delivery: OutboxDelivery, from route: Requester, over state: PartitionState, in context: LeadContext,
        into effects: inout Effects
    ) {
        let letters = delivery.delivery.letters
        // A misdirected delivery comes from a peer that is wrong about the partitions, so it is dropped.
        guard letters.count <= Delivery.lettersMax, delivery.asks.count <= OutboxDelivery.asksMax,
            delivery.delivery.source != self.partition,
            letters.allSatisfy({ self.placement.partition(of: $0.path) == self.partition })
        else { return }
        let inbox = state.inbox(from: delivery.delivery.source)
        if let inbox, inbox.stream == delivery.delivery.stream,
            delivery.delivery.first + UInt64(letters.count) <= inbox.expects
        {
            return self.answer(delivery, .expects(inbox.expects), to: route, over: state, into: &effects)
        }
        if letters.isEmpty {
            // After a loss the inbox may be behind what the source has delivered.
            let expects = max(inbox?.expects ?? 1, delivery.delivery.first)
            return self.answer(delivery, .expects(expects), to: route, over: state, into: &effects)
        }
        guard self.hasRoom(for: LeadWork.delivery(delivery, route).byteCount) else {
            return self.later(delivery, to: route, into: &effects)
        }
        self.entries.gather(.delivery(delivery, route))
    }

    /// A delivery was applied.
    mutating func taken(
        _ delivery: OutboxDelivery, _ outcome: DeliveryOutcome, from route: Requester, over state: PartitionState,
        into effects: inout Effects
    ) {
        switch outcome {
        case .accepted(let expects, let fresh):
            self.tally.accepted += UInt64(fresh)
            self.answer(delivery, .expects(expects), to: route, over: state, into: &effects)
        case .gap(let expects):
            self.answer(delivery, .expects(expects), to: route, over: state, into: &effects)
        case .staleStream(let current):
            self.answer(delivery, .staleStream(current: current), to: route, over: state, into: &effects)
        }
    }

    mutating func later(_ delivery: OutboxDelivery, to route: Requester, into effects: inout Effects) {
        effects.put(
            .deliveryAnswer(
                DeliveryAnswer(destination: self.partition, stream: delivery.delivery.stream, verdict: .later),
                to: route))
    }

    private func answer(
        _ delivery: OutboxDelivery, _ verdict: DeliveryAnswer.Verdict, to route: Requester,
        over state: PartitionState, into effects: inout Effects
    ) {
        let gauge = self.gauge(over: state)
        let full = Set(
            delivery.asks.filter { gauge.isFull($0) }
                + delivery.delivery.letters.filter { gauge.isFull(for: $0) }.map(\.path))
        effects.put(
            .deliveryAnswer(
                DeliveryAnswer(
                    destination: self.partition, stream: delivery.delivery.stream, verdict: verdict,
                    full: full.sorted().map { path in
                        DeliveryAnswer.FullMailbox(path, fill: UInt16(clamping: gauge.fill(of: path)))
                    }),
                to: route))
    }
}
