internal import MeshJournal
internal import MeshStore

/// Moves a run to the `rate` and `max_concurrency` that its agent has now, although it keeps a copy of its definition.
///
/// A run looks for a change before it queues, when it wakes, and when the dispatcher has seen one.
struct LimitChange {
    /// What the run must do after the change.
    enum Next { case nothing, enterGate, wake }

    private let record: RunRecord
    private let old: OpenRun
    private let limits: [Gate]

    /// Nil if the run has those limits already, or keeps its own.
    init?(of record: RunRecord, on host: any RunActorHost) {
        guard let open = record.open, open.ending == nil, open.closing == nil, open.hold == nil, record.followsLimits,
            let limits = host.limits(of: record.agent),
            Gate.signature(of: limits) != Gate.signature(of: open.gates.all)
        else { return nil }
        self.record = record
        self.old = open
        self.limits = limits
    }

    /// The gates of a run that has entered none of its limits.
    var gates: OpenRun.Gates {
        var gates = self.old.gates
        gates.all = gates.sessions + self.limits
        gates.hasChanged = true
        return gates
    }

    func apply(to open: inout OpenRun, in turn: inout ActorTurn) -> Next {
        if case .delayed = self.old.phase { return .nothing }
        open.gates = self.gates
        return self.record.attempts == 0 ? self.moveInQueues(&open, in: &turn) : self.moveSlot(&open.gates, in: &turn)
    }

    /// The run keeps its places up to the first gate that is another one.
    private func moveInQueues(_ open: inout OpenRun, in turn: inout ActorTurn) -> Next {
        let old = self.old.gates.all
        let admitted = self.old.gates.admitted
        var kept = open.gates.sessions.count
        while kept < min(old.count, open.gates.all.count), open.gates.all[kept].isSame(as: old[kept]) {
            open.gates.all[kept].path = old[kept].path
            if kept <= admitted, open.gates.all[kept] != old[kept] { Self.adjust(open.gates.all[kept], in: &turn) }
            kept += 1
        }
        for gate in old.prefix(admitted + 1).dropFirst(kept) { turn.leave(gate) }
        guard admitted >= kept else { return .nothing }
        open.gates.admitted = kept
        guard self.old.awaitedGate != nil || kept < open.gates.all.count else { return .nothing }
        open.phase = .gated
        return .enterGate
    }

    /// A run in progress counts against a new limit at once, and has passed any rate.
    private func moveSlot(_ gates: inout OpenRun.Gates, in turn: inout ActorTurn) -> Next {
        let record = self.record
        gates.all =
            gates.sessions
            + self.limits.map { $0.keyed(tags: record.tags, session: record.session, owner: record.owner) }
        gates.admitted = gates.all.count
        let old = self.old.gates.limit
        let new = gates.limit
        guard old?.path != new?.path else {
            if let new, new != old { Self.adjust(new, in: &turn) }
            return .nothing
        }
        if let former = gates.formerGate, former.path != new?.path { turn.leave(former) }
        gates.former = new != nil && gates.absence == nil ? old?.path : nil
        if let old, gates.former == nil, gates.absence != .released { turn.leave(old) }
        gates.absence = new == nil || gates.absence == nil ? nil : .released
        if let new, gates.absence == nil { Self.adjust(new, taking: turn.runID, in: &turn) }
        // An attempt tells its children which gates their ancestors hold.
        return self.old.gates.absence == .requested || self.old.claim != nil ? .wake : .nothing
    }

    private static func adjust(_ gate: Gate, taking run: String? = nil, in turn: inout ActorTurn) {
        guard let path = gate.actor else { return }
        turn.tell(path, GateActor.Command.adjust(capacity: gate.capacity, rate: gate.rate, run: run))
    }
}

extension OpenRun.Gates {
    var sessions: [Gate] { self.all.filter(\.isSession) }
    var formerGate: Gate? { self.former.map { Gate(path: $0, capacity: 1) } }
}

extension Gate {
    /// Whether one actor serves both, for a run of one agent.
    fileprivate func isSame(as other: Gate) -> Bool {
        (self.rate == nil) == (other.rate == nil) && self.key == other.key
    }
}
