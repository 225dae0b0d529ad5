internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// The claim of an activation's oldest turn on its worker's window.
struct TurnTicket: Sendable {
    let gate: TurnGate
    let number: Int
    private let deadline: ContinuousClock.Instant?
    var isAdmitted: Bool
    /// The leader was told that the turn waits.
    var isReported = false

    init(for order: TurnOrder, in lane: TurnLane.Key, at gate: TurnGate, by runner: WorkerRunner) {
        let deadline = order.envelope.message.deadline.map { deadline in
            // A deadline of centuries would overflow.
            let left = Int64(clamping: deadline) - Int64(clamping: systemWallClock())
            return ContinuousClock.now + .milliseconds(min(left, 1 << 35))
        }
        (self.gate, self.deadline) = (gate, deadline)
        (self.number, self.isAdmitted) = gate.ask(for: lane, until: deadline, by: runner)
    }

    /// Of a turn that is answered now.
    func pace(since began: ContinuousClock.Instant, timeout: Duration?) -> TurnWindow.Pace {
        let now = ContinuousClock.now
        let limit = timeout.map { began + $0 }
        guard var due = self.deadline ?? limit else { return .quick }
        if let limit, limit < due { due = limit }
        return due <= now ? .late : now - began < due - now ? .quick : .slow
    }

    func end(as end: TurnWindow.End) { self.gate.end(self.number, as: end) }
}
