internal import MeshCore
internal import MeshMailboxes

// The reads of a running turn. Only a leader that wants the turn answers them. A turn that waits for any other is
// discarded, since it would never end.
extension Residences {
    /// Long enough for an election, after which the new leader may take the turn over.
    static let readWaitMax = Duration.seconds(10)

    mutating func read(_ read: TurnRead, _ key: Key, at now: Instant, into effects: inout [Effect]) {
        guard let residence = self.residences[key], residence.phase == .running, let order = residence.order else {
            return
        }
        guard residence.next == nil else { return self.discardTurn(of: key, into: &effects) }
        self.residences[key]?.reads = ((residence.reads?.open ?? []) + [read], residence.reads?.since ?? now)
        effects.append(.tell(.read(order.activation, order: order.number, read), key.group, to: residence.lead))
    }

    mutating func answered(
        _ page: TurnRead.Page, of id: ActivationID, _ key: Key, at now: Instant, into effects: inout [Effect]
    ) {
        guard let residence = self.residences[key], residence.phase == .running, residence.order?.activation == id,
            var open = residence.reads?.open, let place = open.firstIndex(where: { $0.number == page.number })
        else { return }
        open.remove(at: place)
        self.residences[key]?.reads = open.isEmpty ? nil : (open, now)
        effects.append(.page(key, page))
    }

    /// A read or its page may have been lost, or the turn has a new leader. That one has the same version of the actor.
    func repeatReads(of key: Key, into effects: inout [Effect]) {
        guard let residence = self.residences[key], let order = residence.order else { return }
        for read in residence.reads?.open ?? [] {
            effects.append(.tell(.read(order.activation, order: order.number, read), key.group, to: residence.lead))
        }
    }

    /// Neither report counts against a message.
    mutating func discardTurn(of key: Key, into effects: inout [Effect]) {
        guard let residence = self.residences[key], let order = residence.next ?? residence.order else { return }
        let report = TurnReport(order.activation, number: order.number, residence.next == nil ? .brokenOff : .notBegun)
        effects.append(.tell(.report(report), key.group, to: residence.lead))
        self.end(key, into: &effects)
    }
}
