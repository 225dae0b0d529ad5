internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

// Orders of leaders, and what becomes of them.
extension Residences {
    private static let stateBytesMax = 32 << 20

    mutating func arrived(_ entries: [StorageEntry], of id: ActivationID, _ key: Key) {
        guard var residence = self.residences[key], residence.isUp, residence.placedFor == id else { return }
        var arriving = residence.arriving.take() ?? (id, [], 0)
        if arriving.of != id { arriving = (id, [], 0) }
        arriving.bytes += entries.reduce(0) { $0 + $1.key.count + $1.value.count }
        // What is too much is let go; its order is answered with `missing`.
        if arriving.bytes <= Self.stateBytesMax {
            arriving.entries += entries
            residence.arriving = arriving
        }
        self.residences[key] = residence
    }

    mutating func run(
        _ order: TurnOrder, _ keys: Int?, _ key: Key, from lead: NodeID, at now: Instant, into effects: inout [Effect]
    ) {
        let id = order.activation
        // Without a state of its own it builds on the order before it.
        guard var residence = self.residences[key], residence.isUp, residence.placedFor == id,
            order.state != nil || keys != nil || order.number <= residence.lastOrder &+ 1
        else {
            let report = TurnReport(id, number: order.number, .notBegun)
            return effects.append(.tell(.report(report), key.group, to: lead))
        }
        guard order.number >= residence.lastOrder else { return }
        residence.lastOrder = order.number
        residence.activation = id
        var order = order
        if let keys, order.state == nil {
            let arrived = residence.arriving.take()
            let entries = arrived?.of == id ? arrived?.entries ?? [] : []
            // What came of an earlier try is among them, and must not stand in for a piece that was lost.
            var count = Set(entries.map(\.key)).count
            if self.configuration.planted(.piecesCountedTwice) { count = entries.count }
            if count == keys { order.state = entries }
        }
        self.residences[key] = residence
        guard order.state != nil || residence.stateOf == id else {
            return effects.append(.tell(.missing(id, order: order.number), key.group, to: lead))
        }
        if self.isKnown(order, key, into: &effects) { return }
        // Only what is under way comes to its end.
        guard !self.isClosed, !self.turnsAway(isMobile: residence.isMobile, isPooled: residence.pool != nil, at: now),
            order.basis != .running || residence.mayRunAhead(order) && !self.owesRoom(key, at: now)
        else {
            let report = TurnReport(id, number: order.number, .notBegun)
            return effects.append(.tell(.report(report), key.group, to: lead))
        }
        self.residences[key]?.arriving = nil
        if residence.phase == .running, order.basis == .running {
            self.residences[key]?.ahead.append(order)
            return effects.append(.turnAhead(key, order))
        }
        guard residence.phase == .idle else {
            self.residences[key]?.next = order
            if residence.reads != nil { self.discardTurn(of: key, into: &effects) }
            return
        }
        self.begin(order, key, into: &effects)
    }

    /// Whether the first order of an activation asks for a turn that has already begun here, on a committed state.
    private func mayTakeOver(_ begun: TurnOrder, for order: TurnOrder) -> Bool {
        guard order.state != nil, begun.isSameTurn(as: order) else { return false }
        if self.configuration.planted(.uncommittedTurnTakenOver) { return true }
        return begun.basis == .committed
    }

    /// The order came twice; or it asks, for a new leader, for the turn that the program is at or has just done. The same
    /// message on the same committed version of the actor is the same turn.
    private mutating func isKnown(_ order: TurnOrder, _ key: Key, into effects: inout [Effect]) -> Bool {
        guard let residence = self.residences[key] else { return false }
        if residence.ahead.contains(where: order.isSame) { return true }
        if var running = residence.order, running.isSame(as: order) || self.mayTakeOver(running, for: order) {
            running.activation = order.activation
            running.number = order.number
            self.residences[key]?.order = running
            self.residences[key]?.stateOf = order.activation
            self.residences[key]?.next = nil
            effects.append(.tell(.renewed(order.activation), key.group, to: residence.lead))
            self.repeatReads(of: key, into: &effects)
            return true
        }
        if var (last, report) = residence.reported, residence.phase == .idle,
            last.isSame(as: order) || self.mayTakeOver(last, for: order) && report.isFinished
        {
            last.activation = order.activation
            last.number = order.number
            report = TurnReport(order.activation, number: order.number, report.end)
            self.residences[key]?.reported = (last, report)
            self.residences[key]?.stateOf = order.activation
            effects.append(.tell(.report(report), key.group, to: residence.lead))
            return true
        }
        return false
    }

    private mutating func begin(_ order: TurnOrder, _ key: Key, into effects: inout [Effect]) {
        guard var residence = self.residences[key] else { return }
        if let entries = order.state { residence.state = ActorState(entries: entries) }
        residence.stateOf = order.activation
        residence.phase = .running
        residence.order = order
        residence.order?.state = nil
        residence.next = nil
        residence.reported = nil
        self.residences[key] = residence
        effects.append(.turn(key, order, residence.state))
    }

    func check(
        _ id: ActivationID, _ number: UInt64, _ key: Key, from lead: NodeID, into effects: inout [Effect]
    ) {
        func tell(_ frame: HostFrame) { effects.append(.tell(frame, key.group, to: lead)) }
        guard let residence = self.residences[key], residence.isUp,
            residence.placedFor == id
        else { return tell(.disowned(id)) }
        self.repeatReads(of: key, into: &effects)
        if let (order, report) = residence.reported, order.activation == id, order.number == number {
            return tell(.report(report))
        }
        for order in [residence.order, residence.next] + residence.ahead
        where order?.activation == id && order?.number == number {
            return tell(.renewed(id))
        }
        tell(.missing(id, order: number))
    }

    mutating func finished(
        _ end: TurnEnd, _ state: ActorState, _ key: Key, at now: Instant, into effects: inout [Effect]
    ) {
        guard var residence = self.residences[key], let order = residence.order else { return }
        if case .report = end {
            self.worked(key)
            residence.turns += 1
        }
        // Whoever cannot be trusted with another message takes none.
        let isLast = end.isLast || residence.isGone
        let isCutShort = !residence.ahead.isEmpty && (isLast || !end.letsLaterTurnsRun)
        residence.order = residence.ahead.isEmpty || isCutShort ? nil : residence.ahead.removeFirst()
        let dropped = isCutShort ? exchange(&residence.ahead, with: []).first : nil
        // An empty array keeps its capacity.
        if residence.ahead.isEmpty { residence.ahead = [] }
        residence.reads = nil
        residence.idleSince = now
        if residence.phase == .running, residence.order == nil { residence.phase = .idle }
        residence.state = state
        let next = residence.next.take()
        self.residences[key] = residence
        // Nobody waits for it: it was released, or its place is a new leader's.
        guard residence.isUp else { return }
        if let next {
            guard isLast else { return self.begin(next, key, into: &effects) }
            let report = TurnReport(next.activation, number: next.number, .notBegun)
            effects.append(.tell(.report(report), key.group, to: residence.lead))
            return self.end(key, into: &effects)
        }
        var report = TurnReport(order.activation, number: order.number, .notBegun)
        switch end {
        case .report(let end): report.end = end
        // An actor in a worker has no program of its own that could have failed to start.
        case .gone: if residence.pool == nil { self.noteExit(of: key, at: now, into: &effects) }
        }
        self.residences[key]?.reported = (order.withoutBody, report)
        effects.append(.tell(.report(report), key.group, to: residence.lead))
        if let dropped {
            let report = TurnReport(dropped.activation, number: dropped.number, .brokenOff)
            effects.append(.tell(.report(report), key.group, to: residence.lead))
        }
        if isLast || isCutShort { return self.end(key, into: &effects) }
        if residence.order == nil, self.isClosed || self.owesRoom(key, at: now) { self.end(key, into: &effects) }
    }
}

extension Residences.Residence {
    /// The order before it was taken, and has not ended in a way that discards this one.
    fileprivate func mayRunAhead(_ order: TurnOrder) -> Bool {
        guard let before = self.ahead.last ?? self.order ?? self.reported?.order, self.next == nil else { return false }
        return before.activation == order.activation && before.number &+ 1 == order.number
            && (self.order != nil || self.reported?.report.end.letsLaterTurnsRun == true)
    }
}

extension Residences.TurnEnd {
    var letsLaterTurnsRun: Bool { if case .report(let end) = self { end.letsLaterTurnsRun } else { false } }

    var isLast: Bool {
        switch self {
        // After an invalid result, the handler believes that a turn has committed which has not.
        case .report(.failed(let failure, let error)):
            [.crashed, .timeout, .hostLost, .invalidResult].contains(failure) || error == .awaitsUpgrade
        case .report(.finished(let result)): result.endsLife
        case .report(.brokenOff): true
        case .report: false
        case .gone: true
        }
    }
}

extension TurnOrder {
    /// Enough to recognize the order when it comes again.
    fileprivate var withoutBody: TurnOrder {
        var order = self
        order.envelope = Envelope(Message(id: self.envelope.message.id, body: []))
        return order
    }

    fileprivate func isSame(as other: TurnOrder) -> Bool {
        self.activation == other.activation && self.number == other.number
    }

    fileprivate func isSameTurn(as other: TurnOrder) -> Bool {
        self.envelope.message.id == other.envelope.message.id && self.version == other.version
            && self.isEphemeral == other.isEphemeral
    }
}

extension TurnReport {
    fileprivate var isFinished: Bool { if case .finished = self.end { true } else { false } }
}
