internal import MeshCore
internal import MeshMailboxes
internal import MeshRuntime

/// A client's slot, used as an SDK does: for one message at a time, to any actor.
struct ClientSlot: Sendable {
    private var index = 0
    private var number = 1

    func key(of client: Int) -> String {
        "~\(hexadecimal(0))\(hexadecimal(UInt64(client))).\(self.index).\(self.number)"
    }

    /// A slot whose message has ended without a definite answer is never used again.
    mutating func advance(isAnswered: Bool) {
        (self.index, self.number) = isAnswered ? (self.index, self.number + 1) : (self.index + 1, 1)
    }
}

/// Keys that name slots, and the late copies of their messages. The checks of histories find an effect that is lost or
/// repeated.
extension ClusterSimulation {
    private static var lateCopiesMax: Int { 64 }

    /// In a run with an upgrade, half of the clients keep their ordinary keys.
    func usesSlots(_ client: Int) -> Bool {
        self.scenario.hasSlots && [.keyed, .stubborn].contains(self.clients[client].manner)
            && (!self.scenario.isUpgraded || client % 2 == 1)
    }

    /// The nodes hear of the version gate one after another.
    private func knowsGate(_ host: Int) -> Bool { !self.scenario.isUpgraded || self.now >= .zero + .seconds(4 + host) }

    /// Does what the node on this host does to a message whose key may name a slot.
    func assignSlot(to operation: ClusterOperation, on host: Int) {
        guard let slot = operation.slot else { return }
        operation.letter?.envelope.assign(slot, isSupported: self.knowsGate(host) || operation.requiresSlot)
        operation.letter?.markWithheldSlot()
    }

    mutating func advanceSlot(of client: Int, after operation: ClusterOperation, _ end: ClusterOperation.End) {
        guard operation.slot != nil else { return }
        switch end {
        case .done:
            self.clients[client].slot.advance(isAnswered: true)
            self.lateCopies.append(operation)
        case .failed: self.clients[client].slot.advance(isAnswered: true)
        case .unknown: self.clients[client].slot.advance(isAnswered: false)
        }
        if self.lateCopies.count > Self.lateCopiesMax { self.lateCopies.removeFirst() }
    }

    /// A slow node forwards a message that was answered long ago. Nobody waits for the answer.
    mutating func deliverLateCopy() {
        guard !self.lateCopies.isEmpty, self.random.below(8) == 0 else { return }
        let operation = self.lateCopies.remove(at: self.random.below(self.lateCopies.count))
        let host = self.random.below(self.hosts.count)
        guard self.isRunning(host), let leader = self.hosts[host].process?.leader(of: operation.partition),
            self.places[leader] != nil, let slot = operation.slot
        else { return }
        operation.letter?.envelope.message.id = MessageID(using: &self.random)
        operation.letter?.envelope.message.deadline = nil
        // It may have got the message before it heard of the version gate.
        let isSupported = !self.scenario.isUpgraded || self.knowsGate(host) && self.random.below(2) == 0
        operation.letter?.envelope.assign(slot, isSupported: isSupported)
        operation.letter?.markWithheldSlot()
        guard let letter = operation.letter else { return }
        self.lastAttempt += 1
        let ask = PartitionFrame.Ask(
            letter, session: nil, delivery: .durable, isRetry: false, waitLimit: .milliseconds(2_500))
        self.tell(.message(ask, operation.partition), number: self.lastAttempt, to: leader, from: host)
    }

    /// Looks at the error that a client has got for its current message.
    mutating func noteSlotError(_ error: MeshError, of operation: ClusterOperation) {
        guard operation.slot != nil else { return }
        if error == .slotRequired { operation.requiresSlot = true }
        guard error.code == .conflict, error.accepted == .unknown else { return }
        self.partitions.report("a slot keeps its latest message", at: self.now, "\(operation.intent): \(error)")
    }
}
