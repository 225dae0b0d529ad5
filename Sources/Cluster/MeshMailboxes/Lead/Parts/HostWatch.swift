internal import MeshCore

/// Detects a host that has gone silent in the middle of a turn.
///
/// Orders and reports can be lost between two nodes, so a remote host is also asked about its turn now and then. The queue
/// has one entry for each activation, however many turns it runs.
struct HostWatch: Sendable {
    enum Input: Sendable {
        case ordered(turnLimit: Duration, on: Host)
        /// The host says that it is still working on the turn.
        case renewed
        case reported
    }

    enum Alarm: Sendable {
        case ask(ActivationID)
        /// The host loses the activation.
        case silent(ActivationID)
    }

    private struct Watch: Sendable {
        var silenceMax: Duration
        /// Nil between turns.
        var deadline: Instant?
        var askAt: Instant
    }

    private let local: NodeID
    private let checkInterval: Duration
    private let remoteSilenceMax: Duration
    /// The activations that have an entry in `queue`.
    private var watches: [ActivationID: Watch] = [:]
    private var queue = DeadlineQueue<ActivationID>()

    init(on local: NodeID, limits: LeadLimits) {
        self.local = local
        self.checkInterval = limits.hostCheckInterval
        self.remoteSilenceMax = limits.hostSilenceMax
    }

    var nextWake: Instant? { self.queue.nextDue }

    mutating func step(_ input: Input, of id: ActivationID, at now: Instant) {
        switch input {
        case .ordered(let limit, let host): self.watch(id, on: host, limit: limit, at: now)
        case .renewed:
            guard let watch = self.watches[id], watch.deadline != nil else { return }
            self.watches[id]?.deadline = now + watch.silenceMax
        case .reported: self.watches[id]?.deadline = nil
        }
    }

    mutating func forget(_ id: ActivationID) { self.watches[id] = nil }

    private mutating func watch(_ id: ActivationID, on host: Host, limit: Duration, at now: Instant) {
        let isLocal = host.node == self.local
        // Its entry would stay in the queue long after the activation has ended.
        if isLocal, limit == ActorKind.noTurnLimit { return }
        let silenceMax = isLocal ? limit : min(limit, self.remoteSilenceMax)
        let (deadline, askAt) = (now + silenceMax, isLocal ? .distantFuture : now + self.checkInterval)
        if self.watches.updateValue(Watch(silenceMax: silenceMax, deadline: deadline, askAt: askAt), forKey: id) == nil
        {
            self.queue.add(id, due: min(deadline, askAt))
        }
    }

    mutating func nextAlarm(at now: Instant) -> Alarm? {
        while let id = self.queue.popDue(at: now) {
            guard var watch = self.watches.removeValue(forKey: id), let deadline = watch.deadline else { continue }
            guard deadline > now else { return .silent(id) }
            let asks = watch.askAt <= now
            if asks { watch.askAt = now + self.checkInterval }
            self.watches[id] = watch
            self.queue.add(id, due: min(deadline, watch.askAt))
            if asks { return .ask(id) }
        }
        return nil
    }
}
