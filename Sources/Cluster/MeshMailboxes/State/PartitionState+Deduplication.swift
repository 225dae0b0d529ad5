internal import MeshCore

// Who asks twice is answered twice, and applied once: sessions for programs, idempotency keys for people.
extension PartitionState {
    // MARK: Sessions

    mutating func openSession(of entry: AppliedEntry) -> SessionID? {
        guard self.sessions.count < self.rules.sessionsMax else { return nil }
        let id = SessionID(incarnation: entry.incarnation, index: entry.index, command: entry.command)
        // Only a damaged record can have the id already.
        guard self.sessions[id] == nil else { return nil }
        self.sessions.open(id, at: self.totals.logTime)
        return id
    }

    /// Nil: the request is the next of its session. It counts as made from here on, whatever becomes of its message.
    mutating func admit(_ request: Enqueue.Request, of enqueue: Enqueue) -> EnqueueOutcome? {
        guard let session = self.sessions[request.session] else { return .sessionExpired }
        let expected = session.highest + 1
        guard request.number <= expected else { return .outOfOrder(expected: expected) }
        self.sessions.use(
            request.session, at: self.totals.logTime, highest: max(request.number, session.highest))
        return request.number == expected ? nil : self.repeated(enqueue)
    }

    /// A request that was made before was accepted, unless it came with an idempotency key: then the table of keys tells,
    /// for keys are remembered longer than sessions.
    private func repeated(_ enqueue: Enqueue) -> EnqueueOutcome {
        let message = enqueue.letter.envelope.message
        if let key = enqueue.letter.envelope.recordKey { return self.known(key, enqueue) ?? .keyTableFull }
        return .duplicate(of: message.id, self.progress(of: message.id) ?? .unknown)
    }

    /// Nil unless the message has finished recently.
    func progress(of id: MessageID) -> EnqueueOutcome.Progress? {
        self.recent[id].map { EnqueueOutcome.Progress($0, at: self.recent.position(of: id)) }
    }

    // MARK: Idempotency keys

    /// Nil: the key is new, and stands for this message now.
    mutating func claim(
        _ key: Fingerprint, for enqueue: Enqueue, of entry: inout AppliedEntry
    ) -> EnqueueOutcome? {
        if let slot = enqueue.letter.envelope.slot { return self.claim(slot, under: key, for: enqueue, of: &entry) }
        if let known = self.known(key, enqueue) { return known }
        if self.requiresSlot(enqueue.letter.envelope) { return .slotRequired }
        guard self.totals.idempotencyKeys < self.rules.keysMax else { return .keyTableFull }
        self.totals.idempotencyKeys += 1
        entry.newKeys.append(key)
        let record = IdempotencyRecord(
            body: self.body(of: enqueue), id: enqueue.letter.envelope.message.id, page: self.totals.nextKeyPage)
        self.store(record, under: key)
        return nil
    }

    func known(_ key: Fingerprint, _ enqueue: Enqueue) -> EnqueueOutcome? {
        guard let record = self.idempotencyRecord(key) else { return nil }
        let message = enqueue.letter.envelope.message
        if let mismatch = record.mismatch(key: message.idempotency, body: self.body(of: enqueue)) { return mismatch }
        if self.longReplies.contains(key), let reply = self.buffer[PartitionKeys.longReply(key)] {
            return .duplicate(of: record.id, EnqueueOutcome.Progress(.reply(reply), at: record.position))
        }
        return .duplicate(of: record.id, record.progress ?? .waiting)
    }

    func body(of enqueue: Enqueue) -> Fingerprint {
        guard let body = enqueue.bodyFingerprint else {
            preconditionFailure("a message with an idempotency key and without a fingerprint of its body")
        }
        return body
    }

    /// What the message ended with is what repeats are told from now on.
    mutating func keep(
        _ outcome: MeshCore.Outcome, of id: MessageID, under key: Fingerprint, at position: EventPosition? = nil
    ) {
        guard var record = self.idempotencyRecord(key) else { return }
        // A message may wait longer than its key is remembered, and a sent one while its slot moves on.
        var isLatest = record.id == id
        if self.rules.planted(.slotOverwritten) { isLatest = true }
        guard isLatest else { return }
        (record.outcome, record.position) = (outcome, position)
        self.forgetLongReply(of: key)
        if case .reply(let body) = outcome, body.count > self.rules.keptReplyBytesMax {
            self.keepLongReply(body, under: key)
            record.outcome = .failed(
                MeshError(
                    .tooLarge,
                    "the message with this idempotency key was processed; its reply of \(body.count) bytes "
                        + "has given way to newer replies",
                    accepted: .yes))
        }
        self.store(record, under: key)
    }

    mutating func store(_ record: IdempotencyRecord, under key: Fingerprint) {
        let bytes = record.encoded()
        self.buffer.put(PartitionKeys.idempotencyKey(key), bytes)
        if record.slot != nil { self.slotMemory.wrote(bytes, under: key) }
    }

    private mutating func keepLongReply(_ reply: [UInt8], under key: Fingerprint) {
        let (entry, number) = (
            LongReplyTable.Entry(key: key, byteCount: UInt32(reply.count)), self.longReplies.nextNumber
        )
        self.longReplies.append(entry, as: number)
        self.buffer.put(PartitionKeys.longReplyIndex(number), entry.encoded())
        self.buffer.put(PartitionKeys.longReply(key), reply)
        while self.longReplies.byteCount > self.rules.longReplyBytesMax, let oldest = self.longReplies.oldestKey {
            self.forgetLongReply(of: oldest)
        }
    }

    mutating func forgetLongReply(of key: Fingerprint) {
        guard let number = self.longReplies.remove(key) else { return }
        self.buffer.delete(PartitionKeys.longReplyIndex(number))
        self.buffer.delete(PartitionKeys.longReply(key))
    }

    /// Its message was never tried, so the next one with this key is no repeat.
    mutating func free(_ key: Fingerprint, of id: MessageID, entry: inout AppliedEntry) {
        guard var record = self.idempotencyRecord(key), record.id == id else { return }
        self.forgetLongReply(of: key)
        guard record.slot == nil else {
            // The record still refuses the numbers before this one.
            record.slot?.isFree = true
            return self.store(record, under: key)
        }
        self.buffer.delete(PartitionKeys.idempotencyKey(key))
        self.forgetReplyOwner(of: key)
        self.totals.idempotencyKeys -= 1
        self.unlist(key, from: record.page, entry: &entry)
    }

    mutating func unlist(_ key: Fingerprint, from number: UInt64, entry: inout AppliedEntry) {
        if number == self.totals.nextKeyPage { return entry.newKeys.removeAll { $0 == key } }
        // A damaged record may name a page that does not exist.
        guard var page: IdempotencyPage = self.buffer.record(PartitionKeys.keyPage(number)) else { return }
        page.keys.removeAll { $0 == key }
        self.buffer.put(PartitionKeys.keyPage(number), page.encoded())
    }

    func idempotencyRecord(_ key: Fingerprint) -> IdempotencyRecord? {
        self.buffer.record(PartitionKeys.idempotencyKey(key))
    }

    // MARK: Time

    /// Log time goes on, and what has had its time is forgotten: some of it with every entry, in an order and at a pace that
    /// only the log decides.
    mutating func passTime(by milliseconds: UInt32, to wallClock: UInt64) {
        self.totals.logTime += UInt64(milliseconds)
        if self.rules.planted(.timeJumps) { self.totals.logTime = max(self.totals.logTime, wallClock) }
        let now = self.totals.logTime
        for _ in 0..<self.rules.pagesPerEntry where self.totals.firstKeyPage < self.totals.nextKeyPage {
            let end = now + self.rules.haste(withKeys: self.totals.idempotencyKeys)
            if let expires = self.firstPageExpires, expires > end { break }
            let page = self.page(self.totals.firstKeyPage)
            self.firstPageExpires = page.expires
            guard page.expires <= end else { break }
            for key in page.keys {
                self.buffer.delete(PartitionKeys.idempotencyKey(key))
                self.forgetLongReply(of: key)
                self.slotMemory.forget(key)
                self.forgetReplyOwner(of: key)
            }
            self.buffer.delete(PartitionKeys.keyPage(self.totals.firstKeyPage))
            self.totals.idempotencyKeys -= UInt64(page.keys.count)
            self.totals.firstKeyPage += 1
            self.firstPageExpires = nil
        }
        guard now > self.rules.sessionRetention else { return }
        let expired = self.sessions.expire(
            unusedSince: now - self.rules.sessionRetention, limit: self.rules.sessionsPerEntry)
        for session in expired { self.buffer.delete(PartitionKeys.session(session)) }
    }

    /// The keys that an entry brought are forgotten together.
    mutating func keepKeys(of entry: AppliedEntry) {
        guard !entry.newKeys.isEmpty else { return }
        let retention = self.rules.keyRetention + (entry.hasSlots ? self.rules.slotRenewal : 0)
        let page = IdempotencyPage(expires: self.totals.logTime + retention, keys: entry.newKeys)
        self.buffer.put(PartitionKeys.keyPage(self.totals.nextKeyPage), page.encoded())
        self.totals.nextKeyPage += 1
    }

    private func page(_ number: UInt64) -> IdempotencyPage {
        guard let page: IdempotencyPage = self.buffer.record(PartitionKeys.keyPage(number)) else {
            preconditionFailure("page \(number) of idempotency keys is missing")
        }
        return page
    }
}
