internal import MeshCore

/// The progress of a leader that stops its turns, so that another replica can take over.
struct Handover: Sendable {
    enum Input: Sendable {
        /// With `isLast`, the node ends at the deadline, and so do the programs that it runs.
        case drain(by: Instant, isLast: Bool)
        /// A handover for balance, which is given up at the deadline if it would cost a turn.
        case drainIfIdle(by: Instant)
        case resume
        /// No turn is running or on its way to the log.
        case idle
    }

    /// What the lead must do in this step.
    struct Duties: OptionSet, Sendable {
        let rawValue: UInt8

        /// Report that the handover is given up.
        static let decline = Duties(rawValue: 1)
        /// Release the activations whose turns run on this node, which is ending.
        static let releaseLocal = Duties(rawValue: 2)
        /// Release the activations that have not run a turn, and report once no turn is left.
        static let drain = Duties(rawValue: 4)
        /// Release the activations whose turns would end with this leader.
        static let releaseRunning = Duties(rawValue: 8)
    }

    private enum Phase: Sendable {
        case serving
        case draining(by: Instant, sparesTurns: Bool)
        case drained
    }

    private var phase = Phase.serving
    private var nodeEndsAt: Instant?

    var isServing: Bool { if case .serving = self.phase { true } else { false } }
    var isDraining: Bool { if case .draining = self.phase { true } else { false } }

    var nextWake: Instant? {
        guard case .draining(let deadline, _) = self.phase else { return self.nodeEndsAt }
        return min(deadline, self.nodeEndsAt ?? deadline)
    }

    mutating func step(_ input: Input) {
        switch input {
        case .drain(let deadline, let isLast):
            self.phase = .draining(by: deadline, sparesTurns: false)
            if isLast { self.nodeEndsAt = deadline }
        case .drainIfIdle(let deadline):
            // A drain in progress is more urgent, and its end is reported.
            if !self.isDraining { self.phase = .draining(by: deadline, sparesTurns: true) }
        case .resume: self.phase = .serving
        case .idle: self.phase = .drained
        }
    }

    /// Whether `duties` needs to know if the handover would cost a turn.
    var sparesTurns: Bool { if case .draining(_, sparesTurns: true) = self.phase { true } else { false } }

    mutating func duties(at now: Instant, wouldLoseWork: Bool) -> Duties {
        if case .draining(let deadline, sparesTurns: true) = self.phase, wouldLoseWork {
            guard deadline <= now else { return [] }
            self.phase = .serving
            return .decline
        }
        var duties: Duties = []
        if let end = self.nodeEndsAt, end <= now {
            self.nodeEndsAt = nil
            duties.insert(.releaseLocal)
        }
        guard case .draining(let deadline, let sparesTurns) = self.phase else { return duties }
        guard deadline <= now else { return duties.union(.drain) }
        // The commands that are on their way to the log end by themselves.
        self.phase = .draining(by: .distantFuture, sparesTurns: sparesTurns)
        return duties.union([.drain, .releaseRunning])
    }
}

extension Handover: CustomStringConvertible {
    var description: String { "\(self.phase)" }
}
