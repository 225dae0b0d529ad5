internal import MeshCore
internal import MeshRaft

/// A turn's read that storage has yet to answer.
struct StartedRead: Sendable {
    enum Step: Sendable {
        /// The actor's record, which has its life, is not in memory.
        case record
        /// The keys begin with so many bytes that the turn does not know.
        case entries(prefixCount: Int)
    }

    let activation: ActivationID
    let order: UInt64
    let read: TurnRead
    var step = Step.record
}

// Reads of rows and timers during a turn. Storage has only applied turns, so a read waits until those before its own
// are applied. No later turn can be applied before its own ends, so all reads of a turn see the same rows.
extension PartitionLead {
    mutating func hold(
        _ read: TurnRead, of id: ActivationID, order: UInt64, over state: PartitionState, into effects: inout Effects
    ) {
        guard let path = self.activations[id], let slot = self.slots[path] else { return }
        slot.running.hold(read, of: order)
        self.startReads(of: path, slot, over: state, into: &effects)
    }

    /// It is also called during a handover, which waits for the running turns.
    mutating func startReads(
        of path: ActorPath, _ slot: LeadSlot, over state: PartitionState, into effects: inout Effects
    ) {
        guard !slot.running.isEmpty, case .live(let activation) = slot.phase else { return }
        var isBehind = activation.turns > slot.applied
        if self.limits.planted(.rowsReadEarly) { isBehind = false }
        guard !isBehind, let (order, reads) = slot.running.takeReads() else { return }
        for read in reads {
            let started = StartedRead(activation: activation.id, order: order, read: read)
            if let record = state.actor(path) {
                self.readEntries(for: started, of: path, record, on: activation.host, into: &effects)
            } else {
                // A message may come meanwhile, and move the record to its other key.
                let keys = [false, true].map { StateRead.key(PartitionKeys.actor(path, isBusy: $0)) }
                self.questions.read(keys, for: .turnRead(started), into: &effects)
            }
        }
    }

    private mutating func readEntries(
        for started: StartedRead, of path: ActorPath, _ record: ActorRecord?, on host: Host,
        into effects: inout Effects
    ) {
        guard let prefix = started.read.subject.prefix(at: path, in: record?.life?.id) else {
            let page = TurnRead.Page(number: started.read.number, entries: [], isCut: false)
            return effects.put(.page(started.activation, path, page, on: host))
        }
        var started = started
        started.step = .entries(prefixCount: prefix.count)
        self.questions.read([started.read.subject.read(under: prefix)], for: .turnRead(started), into: &effects)
    }

    mutating func wasRead(
        _ started: StartedRead, _ answers: [[StorageEntry]], over state: PartitionState, into effects: inout Effects
    ) {
        // If its turn has ended, storage may have answered with what a later one has written.
        guard let path = self.activations[started.activation], let slot = self.slots[path],
            let host = slot.activation?.host, slot.running.first?.number == started.order
        else { return }
        let found = Array(answers.joined())
        switch started.step {
        case .record:
            do throws(WireError) {
                let record = try found.first.map { entry throws(WireError) in try ActorRecord(decoding: entry.value) }
                self.readEntries(for: started, of: path, record, on: host, into: &effects)
            } catch {
                self.discardRunning(of: path, into: &effects)
                self.unreadable(path, "its record on the disk is damaged", at: self.appliedAt)
            }
        case .entries(let prefixCount):
            let page = TurnRead.Page(
                number: started.read.number,
                entries: found.map { StorageEntry(key: Array($0.key.dropFirst(prefixCount)), value: $0.value) },
                isCut: started.read.subject.isCut(after: found))
            effects.put(.page(started.activation, path, page, on: host))
        }
    }
}

extension TurnRead.Subject {
    /// Nil for the table of an actor that has never written a row.
    fileprivate func prefix(at path: ActorPath, in life: ActorLife?) -> [UInt8]? {
        switch self {
        case .row(let table, _), .rows(let table, _, _): life.map { PartitionKeys.rows(of: path, $0, table: table) }
        case .timers: PartitionKeys.timers(of: path)
        }
    }

    private var limit: Int {
        switch self {
        case .row: 1
        case .rows(_, _, let limit): limit
        case .timers: .max
        }
    }

    fileprivate func read(under prefix: [UInt8]) -> StateRead {
        switch self {
        case .row(_, let key): .key(prefix + key)
        case .rows(_, let range, _), .timers(let range):
            .slice(
                range.under(prefix), limit: min(self.limit, TurnRead.Page.countMax), bytesMax: TurnRead.Page.bytesMax)
        }
    }

    fileprivate func isCut(after entries: [StorageEntry]) -> Bool {
        guard entries.count < self.limit else { return false }
        return entries.count == TurnRead.Page.countMax
            || entries.reduce(0) { $0 + $1.key.count + $1.value.count } >= TurnRead.Page.bytesMax
    }
}
