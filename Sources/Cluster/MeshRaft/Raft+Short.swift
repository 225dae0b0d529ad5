/// A replica whose disk holds less than it acknowledged: by its watermark, or by what a leader knows.
///
/// Raft assumes that what was fsynced stays. Where it did not, a committed entry may have one holder less than its
/// leader counted, and a vote may be forgotten. So nothing that a short replica acknowledges counts until it has caught
/// up, and until then it votes only when every other voter was heard after the loss (`VoteRequest.vouchedLife`): whatever
/// was committed with its help is then held by one of those, and none of them is ahead of the candidate.
extension Raft {
    /// What a leader knows to be acknowledged in this term must be here.
    mutating func noteAcknowledged(in append: Append, into effects: inout Effects) {
        let index = append.acknowledged
        // A short replica counts only the part of its log that is known to match the leader's.
        let held = self.isShort ? self.matched : self.log.last.index
        let isOther =
            index == append.previous.index && self.log.term(at: index).map { $0 != append.previous.term } ?? false
        guard index > held || isOther, index > self.shortfall?.acknowledged ?? 0 else { return }
        self.shortfall = Shortfall(acknowledged: index)
        self.writeState(into: &effects)
    }

    /// The log is the leader's, as far as it once reached and as far as is committed. That has to be heard of first: an entry of
    /// the leader's own term comes after all that was committed before.
    mutating func noteCaughtUp(into effects: inout Effects) {
        guard let shortfall = self.shortfall, !self.isInstalling, let leader = self.leader, leader != self.id,
            min(self.matched, self.log.durable) >= shortfall.acknowledged,
            self.log.term(at: min(self.matched, self.log.durable)) == self.term
        else { return }
        self.shortfall = nil
        // Whom it voted for in this term may be lost, too. Nobody else leads in it.
        self.vote = self.vote ?? leader
        self.writeState(into: &effects)
    }
}
