internal import MeshCore

// Idempotency keys that name a slot. Its record is that of an ordinary key, which each higher number takes over.
extension PartitionState {
    /// Returns nil if the message is new. The slot's record then stands for it.
    mutating func claim(
        _ slot: KeySlot, under key: Fingerprint, for enqueue: Enqueue, of entry: inout AppliedEntry
    ) -> EnqueueOutcome? {
        if self.totals.firstSlotPage == nil {
            self.totals.firstSlotPage = self.totals.nextKeyPage + (entry.newKeys.isEmpty ? 0 : 1)
        }
        if self.hasKeysFromBeforeSlots, let known = self.known(key, enqueue) { return known }
        let earlier = self.idempotencyRecord(slot.record)
        if var record = earlier, self.isTaken(record, for: slot) {
            if record.slot?.number == slot.number, self.renew(&record, of: slot, entry: &entry) {
                self.store(record, under: slot.record)
            }
            return self.known(slot.record, enqueue)
        }
        var record = IdempotencyRecord(
            body: self.body(of: enqueue), id: enqueue.letter.envelope.message.id, page: earlier?.page ?? 0)
        record.slot = IdempotencyRecord.Slot(number: slot.number, key: key, renewAt: earlier?.slot?.renewAt ?? 0)
        if earlier == nil {
            guard self.totals.idempotencyKeys < self.rules.keysMax else { return .keyTableFull }
            self.totals.idempotencyKeys += 1
            self.list(&record, of: slot, entry: &entry)
        } else {
            self.forgetLongReply(of: slot.record)
            self.renew(&record, of: slot, entry: &entry)
        }
        self.store(record, under: slot.record)
        return nil
    }

    /// Whether a message may have been stored under its ordinary key, before the version gate.
    var hasKeysFromBeforeSlots: Bool {
        if self.rules.planted(.keysBeforeSlotsIgnored) { return false }
        return self.totals.firstSlotPage.map { self.totals.firstKeyPage < $0 } ?? true
    }

    /// Whether the message may repeat one that only its slot's record knows.
    func requiresSlot(_ envelope: Envelope) -> Bool {
        if self.rules.planted(.slotNotRequired) { return false }
        return self.totals.firstSlotPage != nil && envelope.lacksSlot
    }

    func isTaken(_ record: IdempotencyRecord, for slot: KeySlot?) -> Bool {
        if self.rules.planted(.lateCopyTaken), let slot, slot.number < record.slot?.number ?? 0 { return false }
        return record.covers(slot)
    }

    /// Returns what the disk has for a slot, or nil if only a read can tell.
    func recall(_ slot: KeySlot) -> [UInt8]?? {
        if let record = self.slotMemory[slot.record] { return .some(record) }
        return self.slotMemory.isUnused(slot.record) ? .some(nil) : .none
    }

    /// Moves the slot to the newest page if that is due, so that it outlives this use by the whole retention.
    @discardableResult
    private mutating func renew(_ record: inout IdempotencyRecord, of slot: KeySlot, entry: inout AppliedEntry) -> Bool
    {
        guard record.isDueForRenewal(at: self.totals.logTime) else { return false }
        self.unlist(slot.record, from: record.page, entry: &entry)
        self.list(&record, of: slot, entry: &entry)
        return true
    }

    private mutating func list(_ record: inout IdempotencyRecord, of slot: KeySlot, entry: inout AppliedEntry) {
        record.page = self.totals.nextKeyPage
        record.slot?.renewAt = self.totals.logTime + self.rules.slotRenewal
        entry.newKeys.append(slot.record)
        entry.hasSlots = true
        self.slotMemory.listed(slot.record)
    }
}
