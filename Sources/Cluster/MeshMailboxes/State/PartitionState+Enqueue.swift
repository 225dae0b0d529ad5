internal import MeshCore

// Messages come in: from clients, who may repeat themselves, and from all other places, which have seen to that.
extension PartitionState {
    /// Also what a turn needs that consumes the message at once; nil if it is not in the mailbox.
    mutating func enqueue(
        _ enqueue: Enqueue, of entry: inout AppliedEntry
    ) -> (outcome: EnqueueOutcome, consumption: Consumption?) {
        let message = enqueue.letter.envelope.message
        if let request = enqueue.request, let refusal = self.admit(request, of: enqueue) { return (refusal, nil) }
        if let key = message.idempotency, let refusal = self.claim(key, for: enqueue, of: &entry) {
            return (refusal, nil)
        }
        if enqueue.isPersonal {
            self.noteReplyOwner(of: enqueue.letter)
        } else if let slot = enqueue.letter.envelope.slot {
            // The slot's previous message may have gone to an end user's actor.
            self.forgetReplyOwner(of: slot.record)
        }
        switch self.post(enqueue.letter, of: &entry) {
        case .queued(let offset, nil): return (.accepted(offset), nil)
        case .queued(let offset, let byteCount?):
            let consumption = Consumption(
                offset: offset, byteCount: UInt32(byteCount), id: message.id, key: enqueue.letter.envelope.recordKey)
            return (.accepted(offset), consumption)
        case .delayed: return (.delayed, nil)
        case .delayedBefore: return (.duplicate(of: message.id, .waiting), nil)
        }
    }

    enum Posted {
        /// The message is in the mailbox. For a batch, the offset is the first message's and `byteCount` is nil.
        case queued(MailboxOffset, byteCount: Int?)
        case delayed
        /// The same message waits for its time already.
        case delayedBefore
    }

    /// Puts a message where it belongs: into the mailbox, or among the timers if its time has not come.
    @discardableResult
    mutating func post(_ letter: Letter, of entry: inout AppliedEntry) -> Posted {
        guard let due = letter.notBefore else {
            if letter.envelope.kind == .batch { return .queued(self.queueBatch(letter, of: &entry), byteCount: nil) }
            let record = letter.envelope.encoded()
            return .queued(
                self.queue(record, letter.envelope.priority, for: letter.path, of: &entry), byteCount: record.count)
        }
        let timer = TimerID.delayed(letter.envelope.message.id)
        guard self.buffer[PartitionKeys.timer(letter.path, timer)] == nil else { return .delayedBefore }
        let armed = TimerRecord(due: due, occurrence: entry.index, content: .delayed(letter.envelope))
        self.arm(timer, armed, of: letter.path, entry: &entry)
        return .delayed
    }

    mutating func queue(
        _ record: [UInt8], _ priority: Envelope.Priority, for path: ActorPath, of entry: inout AppliedEntry
    ) -> MailboxOffset {
        let floor = self.totals.mailboxFloor
        let offset = self.actors.change(path) { $0.append(priority, byteCount: record.count, floor: floor) }
        self.buffer.put(PartitionKeys.message(path, offset), record, isNew: true)
        self.totals.messages += 1
        self.totals.messageBytes += UInt64(record.count)
        entry.queued.append(QueuedMessage(path: path, offset: offset))
        return offset
    }

    private mutating func queueBatch(_ letter: Letter, of entry: inout AppliedEntry) -> MailboxOffset {
        let records = letter.envelope.encodedMessages()
        let (priority, floor) = (letter.envelope.priority, self.totals.mailboxFloor)
        let first = self.actors.change(letter.path) { actor in
            records.reduce(nil as MailboxOffset?) { first, record in
                let offset = actor.append(priority, byteCount: record.count, floor: floor)
                return first ?? offset
            }
        }
        guard let first else { preconditionFailure("a batch without messages") }
        for (number, record) in records.enumerated() {
            let offset = MailboxOffset(rawValue: first.rawValue + UInt64(number))
            self.buffer.put(PartitionKeys.message(letter.path, offset), record, isNew: true)
            self.totals.messageBytes += UInt64(record.count)
        }
        self.totals.messages += UInt64(records.count)
        entry.queued.append(QueuedMessage(path: letter.path, offset: first))
        return first
    }

    /// A message that has left its mailbox leaves the disk too, and its outcome is kept for who asks again.
    mutating func finish(_ consumption: Consumption, of path: ActorPath, at position: EventPosition? = nil) {
        self.buffer.delete(PartitionKeys.message(path, consumption.offset))
        self.totals.messages -= 1
        guard let outcome = consumption.outcome else { return }
        self.recent.insert(consumption.id, outcome, position: position, at: self.totals.logTime)
        if let key = consumption.key { self.keep(outcome, of: consumption.id, under: key, at: position) }
    }
}
