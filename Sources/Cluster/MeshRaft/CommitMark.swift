public import MeshCore

/// The latest entry that a replica knows to be committed.
///
/// Raft guarantees that every later leader holds it. A leader without it was elected with the vote of a node that had
/// forgotten what it acknowledged, such as one restored from an old disk snapshot.
public struct CommitMark: Hashable, Sendable {
    public var incarnation: GroupIncarnation
    public var position: LogPosition
    /// The replica's term when it learned of the commit. Leaders of earlier terms may lack the entry.
    public var term: Term
    /// The leader of that term, if the replica knew it.
    public var leader: NodeID?
    /// A leader has contradicted the mark, so the replica must not run.
    public var isDiverged = false

    public init(incarnation: GroupIncarnation, position: LogPosition, term: Term, leader: NodeID?) {
        self.incarnation = incarnation
        self.position = position
        self.term = term
        self.leader = leader
    }

    /// Whether no log can hold both this entry and the marked one.
    func excludes(_ other: LogPosition) -> Bool {
        if other.index == self.position.index { return other.term != self.position.term }
        return other.index < self.position.index ? other.term > self.position.term : other.term < self.position.term
    }
}

extension Raft {
    /// The mark for an entry that this replica has applied.
    public func mark(at position: LogPosition) -> CommitMark {
        CommitMark(incarnation: self.incarnation, position: position, term: self.term, leader: self.leader?.node)
    }

    /// Whether the message proves that its sender leads this group without the marked entry.
    public func isContradicted(_ mark: CommitMark, by message: RaftMessage) -> Bool {
        guard message.term >= max(self.term, mark.term), message.incarnation == mark.incarnation,
            message.to == self.id
        else { return false }
        let isSecondLeader = message.term == mark.term && mark.leader != nil && mark.leader != message.from.node
        switch message.body {
        case .snapshotChunk(let chunk): return isSecondLeader || mark.excludes(chunk.position)
        case .append(let append):
            if isSecondLeader || mark.excludes(append.previous) { return true }
            guard append.previous.index < mark.position.index else { return false }
            // A log that holds the marked entry also holds the committed entries before it.
            let holdsMark = self.log.term(at: mark.position.index) == mark.position.term
            return append.entries.contains { entry in
                if mark.excludes(entry.position) { return true }
                guard holdsMark, entry.index < mark.position.index, let own = self.log.term(at: entry.index) else {
                    return false
                }
                return own != entry.term
            }
        default: return false
        }
    }
}
