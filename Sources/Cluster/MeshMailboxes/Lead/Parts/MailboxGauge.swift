internal import MeshCore

/// A view of how full the mailboxes of a partition are. It counts the messages that are on their way to the log too.
struct MailboxGauge {
    let state: PartitionState
    private let slots: PathTable<LeadSlot>
    private let kinds: any ActorKinds

    init(state: PartitionState, slots: PathTable<LeadSlot>, kinds: any ActorKinds) {
        self.state = state
        self.slots = slots
        self.kinds = kinds
    }

    static func depth(of record: ActorRecord?, _ slot: LeadSlot?) -> Int {
        Int(clamping: record?.count ?? 0) + (slot?.enqueuing ?? 0) + (slot?.arriving ?? 0)
    }

    /// The number of an actor's messages, in percent of its mailbox's limit.
    func fill(of path: ActorPath) -> Int {
        Self.depth(of: self.state.actor(path), self.slots[path]) * 100 / max(1, self.limit(of: path))
    }

    func isFull(_ path: ActorPath) -> Bool { self.fill(of: path) >= 100 }

    /// Whether the sender of this letter should pause. Delayed messages wait beside the mailbox, perhaps for a year, so
    /// too many of them stop only the senders of further delayed messages.
    func isFull(for letter: Letter) -> Bool {
        self.isFull(letter.path)
            || letter.notBefore != nil
                && Int(clamping: self.state.actor(letter.path)?.timerCount ?? 0) >= self.limit(of: letter.path)
    }

    private func limit(of path: ActorPath) -> Int {
        let kind = self.slots[path]?.kind ?? (try? self.kinds.kind(of: path))
        return kind?.mailboxLimit ?? ActorKind.mailboxLimitDefault
    }
}
