public import MeshCore

/// Forced recovery after a group has lost its quorum for good.
extension Raft {
    /// Continues from this replica's log as the only voter of a new incarnation.
    ///
    /// Entries that only other replicas held are lost. The caller has made sure that those replicas cannot form a
    /// quorum. The new incarnation and its configuration are one write, so a crash leaves both or neither.
    public mutating func recover(as incarnation: GroupIncarnation, at now: Instant, into effects: inout Effects) {
        precondition(
            incarnation.counter > self.incarnation.counter && !self.isReplacing,
            "\(self) cannot continue as incarnation \(incarnation.counter)")
        if self.install.take() != nil { effects.list.append(.snapshot(.discard)) }
        self.becomeFollower(in: self.term + 1, of: nil, at: now, into: &effects)
        self.incarnation = incarnation
        self.shortfall = nil
        self.renewedAt = nil
        self.held = []
        let entry = LogEntry(
            index: self.log.last.index + 1, term: self.term, kind: .configuration,
            payload: ReplicaSet(voters: [self.id]).payload)
        self.log.append(entry)
        self.adopt(entry)
        self.write(state: HardState(term: self.term), entries: [entry], incarnation: incarnation, into: &effects)
        self.stateWrite = self.lastWrite
        self.resetElectionTimer(at: now)
    }
}

extension GroupIncarnation {
    /// The counter that follows `counter`. Its upper half counts the recoveries that may have lost committed entries.
    public static func counter(after counter: UInt32, withLoss: Bool) -> UInt32 {
        withLoss ? (self.losses(in: counter) + 1) << 16 : counter + 1
    }

    package static func losses(in counter: UInt32) -> UInt32 { counter >> 16 }
}
