internal import MeshCore
internal import MeshRaft

/// The deletion of one actor, which runs no turn meanwhile.
///
/// It takes several log entries, because a mailbox may be larger than memory. The state goes last: after an interruption,
/// the remaining messages still find it.
struct Erasure: Sendable {
    enum Stage: Sendable {
        case timers
        /// `ends` has the end of each lane when this stage began; nil until then. Later messages stay.
        case messages(ends: [MailboxOffset]?)
        case state
        case done
    }

    static let pageCount = 256
    static let pageBytes = 1 << 20
    static let requestersMax = 16

    var requesters: [Requester] = []
    var stage = Stage.timers
    /// The number of the read in progress.
    var reading: UInt64?
}

extension PartitionLead {
    func isErasing(_ path: ActorPath) -> Bool { !self.erasures.isEmpty && self.erasures[path] != nil }

    mutating func erase(_ path: ActorPath, for requester: Requester, into effects: inout Effects) {
        guard self.erasures[path]?.requesters.count ?? 0 < Erasure.requestersMax else {
            let error = MeshError(.overloaded, "\(path) is being deleted", retryAfter: self.limits.overloadPause)
            return effects.put(.answer(requester, .refused(error)))
        }
        self.makeSlot(forOperatorAt: path)
        self.erasures[path, default: Erasure()].requesters.append(requester)
        self.ring.add(path, class: 1)
    }

    /// Starts the next read, once nothing else of the actor is in progress.
    mutating func advanceErasure(
        of path: ActorPath, over state: PartitionState, at now: Instant, into effects: inout Effects
    ) {
        guard let slot = self.slots[path], var erasure = self.erasures[path] else { return }
        if case .placing(let id, let until) = slot.phase, until <= now { self.notPlaced(path, id, at: now) }
        self.end(path, into: &effects)
        guard case .dormant = slot.phase, slot.unapplied == 0, slot.tail.reading == nil, erasure.reading == nil
        else { return }
        func page(_ prefix: [UInt8], from start: [UInt8]) -> [StateRead] {
            [.range(prefix: prefix, start: start, limit: Erasure.pageCount, bytesMax: Erasure.pageBytes)]
        }
        let reads: [StateRead]
        switch erasure.stage {
        case .timers: reads = page(PartitionKeys.timers(of: path), from: PartitionKeys.timers(of: path))
        case .messages(let known):
            let lanes = state.actor(path)?.lanes ?? []
            let ends = known ?? lanes.map { MailboxOffset($0.priority, $0.next) }
            guard let first = lanes.compactMap(\.first).first(where: { $0.precedes(ends) }) else {
                self.erasures[path]?.stage = .state
                return self.ring.add(path, class: 1)
            }
            erasure.stage = .messages(ends: ends)
            reads = page(PartitionKeys.messages(of: path), from: PartitionKeys.message(path, first))
        case .state:
            let values = PartitionKeys.values(of: path)
            reads = [
                .range(prefix: values, start: values, limit: Turn.changesMax, bytesMax: 2 * self.limits.stateBytesMax),
                .key(PartitionKeys.actor(path, isBusy: false)),
            ]
        case .done: return self.endErasure(of: path, with: .erased, into: &effects)
        }
        erasure.reading = self.questions.read(reads, for: .erasure(path), into: &effects)
        self.erasures[path] = erasure
    }

    mutating func readForErasure(
        of path: ActorPath, _ number: UInt64, _ answers: [[StorageEntry]], over state: PartitionState,
        into effects: inout Effects
    ) {
        guard let erasure = self.erasures[path], erasure.reading == number else { return }
        self.erasures[path]?.reading = nil
        self.ring.add(path, class: 1)
        let entries = answers.first ?? []
        do throws(WireError) {
            switch erasure.stage {
            case .timers: try self.eraseTimers(entries, of: path)
            case .messages(let ends): try self.eraseMessages(entries, before: ends ?? [], of: path, over: state)
            case .state:
                // The record in memory is newer than the one on the disk.
                var record = state.actor(path)
                if record == nil, let stored = answers.last?.first { record = try ActorRecord(decoding: stored.value) }
                self.eraseState(entries, record, of: path)
            case .done: break
            }
        } catch {
            let damaged = MeshError(
                .internalError, "a record of \(path) cannot be read from the disk (\(error))",
                hint: "check the replicas with 'meshnode partitions --verify'")
            self.endErasure(of: path, with: .refused(damaged), into: &effects)
        }
    }

    private mutating func eraseTimers(_ entries: [StorageEntry], of path: ActorPath) throws(WireError) {
        for entry in entries {
            let timer = try PartitionKeys.timer(of: entry.key, path: path)
            var fired = TimerFired(path: path, timer: timer, occurrence: 0, effect: .discard)
            if self.kinds.supportsCurrentFormats, case .delayed = timer,
                case .delayed(let envelope)? = try? TimerRecord(decoding: entry.value).content
            {
                fired.ending = self.ending(of: envelope, at: path)
            }
            self.slots[path]?.unapplied += 1
            self.entries.gather(.timer(fired))
        }
        let bytes = entries.reduce(0) { $0 + $1.key.count + $1.value.count }
        if entries.count < Erasure.pageCount, bytes < Erasure.pageBytes {
            self.erasures[path]?.stage = .messages(ends: nil)
        }
    }

    /// Without it, the message's key would wait for an outcome, and its sender for a callback.
    private mutating func ending(of envelope: Envelope, at path: ActorPath) -> DelayedEnding {
        let outcome = Outcome.failed(Self.deleted(path))
        // A plain tell gets no `failure`. That would wake its sender, which may have been erased long ago.
        let letter = self.reply(to: envelope, from: path, outcome)
        return DelayedEnding(
            key: envelope.recordKey, outcome: envelope.recorded(outcome),
            outbox: letter.map { [OutgoingLetter(to: self.placement.partition(of: $0.path), $0)] } ?? [])
    }

    /// The SDKs know this text, and do not send the message again under their next derived key.
    private static func deleted(_ path: ActorPath) -> MeshError {
        MeshError(
            .conflict, "\(path) was deleted before it had processed the message",
            hint: "to send it again, use a new idempotency key", accepted: .yes)
    }

    private mutating func eraseMessages(
        _ entries: [StorageEntry], before ends: [MailboxOffset], of path: ActorPath, over state: PartitionState
    ) throws(WireError) {
        let error = Self.deleted(path)
        let record = state.actor(path)
        var count = 0
        for entry in entries {
            let offset = try PartitionKeys.offset(of: entry.key)
            guard offset.precedes(ends), record?.contains(offset) == true else { continue }
            let message = MailboxTail.Waiting(
                offset: offset, envelope: try Envelope(decoding: entry.value), byteCount: UInt32(entry.value.count),
                isFresh: false)
            self.withTail(of: path) { $0.take(message) }
            self.giveUp(message, of: path, error, .expired(wasTried: true))
            count += 1
        }
        guard count > 0 else { throw WireError(.truncated, at: 0) }
    }

    /// The turn brings a grant of its own, which fences any earlier activation.
    private mutating func eraseState(_ values: [StorageEntry], _ record: ActorRecord?, of path: ActorPath) {
        guard record != nil || !values.isEmpty else {
            self.erasures[path]?.stage = .done
            return
        }
        let grant = Grant(host: self.host.node, boot: self.host.boot, expects: record?.token)
        let keys = values.map { PartitionKeys.stateKey(of: $0.key, path: path) }
        let changes =
            self.kinds.supportsCurrentFormats
            ? LifeChange.ending(stateKeys: keys) : keys.map { StateChange(key: $0, value: nil) }
        self.slots[path]?.unapplied += 1
        self.entries.gather(
            .erasure(
                Turn(
                    path: path, fence: .granted(grant), number: 1, basis: .version(record?.version ?? 0),
                    changes: changes)))
    }

    /// The release makes the partition forget the actor. After a refusal, the state is read again.
    mutating func erasedState(of path: ActorPath, _ outcome: TurnOutcome) {
        guard case .applied(let applied) = outcome else {
            self.slots[path]?.unapplied -= 1
            return self.ring.add(path, class: 1)
        }
        self.erasures[path]?.stage = .done
        self.entries.gather(.release(Release(path: path, token: applied.token, hasState: false)))
    }

    mutating func endErasure(of path: ActorPath, with answer: PartitionAnswer, into effects: inout Effects) {
        guard let erasure = self.erasures.removeValue(forKey: path) else { return }
        if answer == .erased, let slot = self.slots[path] { (slot.pausedUntil, slot.failures) = (nil, 0) }
        self.tellWatchers(of: path, into: &effects)
        for requester in erasure.requesters { effects.put(.answer(requester, answer)) }
        self.ring.add(path, class: 1)
    }
}

extension MailboxOffset {
    func precedes(_ ends: [MailboxOffset]) -> Bool {
        ends.contains { $0.priority == self.priority && self < $0 }
    }
}
