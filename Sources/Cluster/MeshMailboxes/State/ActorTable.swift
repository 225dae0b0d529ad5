internal import DequeModule
internal import MeshCore

/// The actors that are in memory: all with waiting messages, those that the batch at hand is about, and some that were used
/// not long ago.
struct ActorTable: Sendable {
    /// Where the disk has an actor's record.
    private enum Place: Sendable { case nowhere, idle, busy }

    private struct Slot: Sendable {
        var record: ActorRecord
        var place: Place
        /// It is in `touched`.
        var isTouched = false
        var isDirty = false
        /// When it was last used, as a count of uses.
        var use: UInt64 = 0
        /// It is in `idle`.
        var isListed = false

        /// Also returns whether this is the first change of the batch.
        mutating func change<Result>(_ body: (inout ActorRecord) -> Result) -> (result: Result, isFirst: Bool) {
            let wasTouched = self.isTouched
            let result = body(&self.record)
            self.isDirty = true
            self.isTouched = true
            return (result, !wasTouched)
        }
    }

    private var slots = PathTable<Slot>()
    /// Actors that the batch at hand has learned or changed, in that order.
    private var touched: [ActorPath] = []
    /// Actors that had no waiting message when they came here, each once, and when they were last used then.
    private var idle: Deque<(path: ActorPath, use: UInt64)> = []
    private var uses: UInt64 = 0
    private let idleMax: Int
    #if DEBUG
        /// The sum of all changes since the owner last reset it.
        var growth = MailboxSums()
    #endif

    init(idleMax: Int) { self.idleMax = idleMax }

    var busy: [ActorPath] { self.slots.paths { $0.record.isBusy } }

    func peek(_ path: ActorPath) -> ActorRecord? { self.slots[path]?.record }

    func contains(_ path: ActorPath) -> Bool { self.slots.contains(path) }

    /// What the disk holds of an actor; nil if nothing.
    mutating func learn(_ path: ActorPath, _ record: ActorRecord?, isBusy: Bool) {
        precondition(!self.slots.contains(path), "\(path) was in memory already")
        let place: Place = record == nil ? .nowhere : isBusy ? .busy : .idle
        self.slots[path] = Slot(record: record ?? ActorRecord(), place: place, isTouched: !isBusy)
        if !isBusy { self.touched.append(path) }
    }

    subscript(path: ActorPath) -> ActorRecord {
        guard let slot = self.slots[path] else { preconditionFailure("\(path) is not in memory") }
        return slot.record
    }

    /// Changes an actor that is in memory.
    mutating func change<Result>(_ path: ActorPath, _ body: (inout ActorRecord) -> Result) -> Result {
        #if DEBUG
            let before = self[path].sums
            defer { self.growth += self[path].sums - before }
        #endif
        guard let (result, isFirst) = self.slots.change(path, { $0.change(body) }) else {
            preconditionFailure("\(path) is not in memory")
        }
        if isFirst { self.touched.append(path) }
        return result
    }

    /// Writes what the batch changed, and forgets actors that have nothing waiting and were not used for long.
    mutating func flush(into buffer: inout WriteBuffer) {
        for path in self.touched {
            guard var slot = self.slots[path] else { continue }
            if slot.isDirty { self.write(&slot, of: path, into: &buffer) }
            self.uses += 1
            (slot.isTouched, slot.isDirty, slot.use) = (false, false, self.uses)
            if !slot.record.isBusy, !slot.isListed {
                self.idle.append((path, slot.use))
                slot.isListed = true
            }
            self.slots[path] = slot
        }
        self.touched.removeAll(keepingCapacity: true)
        while self.idle.count > self.idleMax { self.forgetOldest() }
    }

    /// One that was used since it came to the list goes to its end: a place for every use would take more memory than the actors.
    private mutating func forgetOldest() {
        guard let (path, use) = self.idle.popFirst(), var slot = self.slots[path] else { return }
        if slot.record.isBusy {
            slot.isListed = false
            self.slots[path] = slot
        } else if slot.use > use {
            self.idle.append((path, slot.use))
        } else {
            self.slots[path] = nil
        }
    }

    private func write(_ slot: inout Slot, of path: ActorPath, into buffer: inout WriteBuffer) {
        let place: Place = slot.record == ActorRecord() ? .nowhere : slot.record.isBusy ? .busy : .idle
        if slot.place != place, slot.place != .nowhere {
            buffer.delete(PartitionKeys.actor(path, isBusy: slot.place == .busy))
        }
        if place != .nowhere { buffer.put(PartitionKeys.actor(path, isBusy: place == .busy), slot.record.encoded()) }
        slot.place = place
    }
}
