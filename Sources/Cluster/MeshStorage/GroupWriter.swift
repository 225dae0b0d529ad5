internal import DequeModule
internal import MeshCore
internal import MeshRaft

/// Turns the jobs of groups into changes of the database, in the order in which they come. The thread that writes owns it.
///
/// It holds what it must know to write without reading first: where each log ends, its chain, and what the replica is.
struct GroupWriter: ~Copyable {
    /// One replica, while the database is open.
    final class Replica {
        var record: ReplicaRecord
        var install: SnapshotReceiver?
        /// The end of the log, as far as it is in no table.
        var recent: Deque<RecentEntry> = []
        /// The log may be dropped up to here, once the state that was made from it is in table files.
        var droppable: LogIndex = 0
        /// Found in the log, of which some is to be applied again: counted once that has begun, for a flush before says nothing.
        var bytesFound = 0

        /// A snapshot is received as this one.
        var incoming: StateGeneration { self.record.generation &+ 1 }

        init(_ record: ReplicaRecord) { self.record = record }
    }

    /// An answer, and what must have happened before it may be given.
    struct Answer {
        var needsSync: Bool
        var result: GroupAnswer.Result
    }

    let database: Database
    private let journal: Journal
    private let deletions: Deletions
    private let recentBytesMax: Int
    /// What has to be durable before anybody is told: the next record of the journal.
    private var changes = Changes()
    /// Changes of states, whose entries are in the journal already. They go to memory, and to table files when that is full.
    private var states = Changes()
    private var recent: RecentRecords
    private var memory: WriteBatch
    private var replicas: [GroupID: Replica] = [:]
    private var damaged: [GroupID: StorageError] = [:]
    /// Groups of which the watermark has to know something new.
    private var changed: Set<GroupID> = []
    /// What a start would apply again after a crash, or a little more, counted in bytes of the logs.
    private(set) var bytesToRepeat = 0

    /// - Parameter recentBytesMax: entries go to a table when the journal has got so much since.
    init(_ database: Database, _ journal: Journal, _ deletions: Deletions, recentBytesMax: Int) {
        self.deletions = deletions
        self.database = database
        self.journal = journal
        self.recentBytesMax = recentBytesMax
        self.recent = RecentRecords(after: journal.last)
        self.memory = WriteBatch(database.families)
    }

    var byteCount: Int { self.changes.byteCount + self.states.byteCount }

    /// The last record of which tables have everything, as soon as `show` has been called.
    var lastInTables: UInt64 { self.recent.oldest - 1 }

    /// At most so much of the logs is in no table yet.
    var recentBytes: Int { self.recent.byteCount }

    // MARK: What was found on the disk

    mutating func begin(_ group: GroupID, damaged error: StorageError) { self.damaged[group] = error }

    /// What lies here of the group is not the replica that this node has: nobody shall take it for that.
    mutating func disown(_ group: GroupID) {
        for field in [ReplicaField.identity, .removed] {
            self.changes.delete(.replicas, GroupKeys.field(group, field))
        }
    }

    mutating func begin(_ group: GroupID, _ record: ReplicaRecord, logBytes: Int) {
        let replica = Replica(record)
        replica.bytesFound = logBytes
        self.replicas[group] = replica
        // What cannot be read cannot be told from remains, and goes all the same.
        let remains = attempt { () throws(StorageError) in
            try self.database.holdsRemains(of: group, beside: record.generation)
        }
        if case .success(false) = remains { return }
        self.deleteState(group, replica.incoming)
    }

    /// Writes down what a replica lost, and returns what is known of it now.
    mutating func note(lost: LogIndex, of group: GroupID, _ record: ReplicaRecord) -> ReplicaRecord {
        var record = record
        record.state.shortfall = Shortfall(acknowledged: max(lost, record.state.shortfall?.acknowledged ?? 0))
        self.replicas[group]?.record = record
        self.put(.hardState, group) { $0.write(record.state) }
        self.changed.insert(group)
        return record
    }

    // MARK: The batch

    mutating func add(_ batch: StorageBatch) { self.changes.add(batch) }

    /// What the watermark has to know of changes that are durable.
    mutating func takeTails() -> [(GroupID, Watermark.Tail?)] {
        defer { self.changed.removeAll(keepingCapacity: true) }
        return self.changed.map { ($0, (self.replicas[$0]?.record).map(Watermark.Tail.init)) }
    }

    /// Makes durable what was gathered.
    mutating func record() {
        guard !self.changes.isEmpty else { return }
        demand { () throws(StorageError) in try self.journal.append(self.changes.bytes) }
        self.bytesToRepeat += self.changes.byteCount
    }

    /// Nothing may be gathered at the moment.
    mutating func shrinkJournal() {
        precondition(self.changes.isEmpty, "the journal's next record is being gathered")
        demand { () throws(StorageError) in try self.journal.shrink() }
        self.recent.end([], at: self.journal.writtenBytes)
    }

    /// From now on every read of a table finds what was gathered. All of it must have been recorded: tables are not to be ahead of
    /// the journal. Returns whether there was any of it.
    @discardableResult
    mutating func show() -> Bool { self.show(keeping: self.recentBytesMax) }

    /// Both at once, and entries as well: for who copies the tables, or leaves them behind.
    mutating func showAll() {
        self.record()
        _ = self.show(keeping: 0)
    }

    private mutating func show(keeping recentBytesMax: Int) -> Bool {
        // Not when it was recorded: who waits for that has been told by now.
        if !self.changes.isEmpty { self.recent.end(self.changes.bytes, at: self.journal.writtenBytes) }
        // The record number goes into the same batch as the changes, so that they reach the tables atomically.
        if self.changes.isAboutStates { Database.putRecordOfStates(self.journal.last, into: &self.states) }
        if self.changes.isForTables { self.memory.add(self.changes) }
        self.memory.add(self.states)
        self.moveEntries(keeping: recentBytesMax)
        self.changes.clear()
        self.states.clear()
        guard !self.memory.isEmpty else { return false }
        demand { () throws(StorageError) in try self.database.write(self.memory) }
        self.memory.clear()
        return true
    }

    /// Brings to the tables what has not been dropped for long.
    private mutating func moveEntries(keeping recentBytesMax: Int) {
        // Many at a time, for each write of the tables has its price.
        guard self.recent.reachesBack(by: recentBytesMax) else { return }
        while self.recent.reachesBack(by: recentBytesMax / 8 * 7) {
            let (number, changes) = self.recent.takeOldest()
            let replicas = self.replicas
            self.memory.add(changes) { change in
                guard change.family == .groupLog, change.kind == .put else { return false }
                // Some have been dropped or truncated since.
                guard let group = GroupKeys.group(of: changes.raw.extracting(change.key)),
                    let replica = replicas[group], let entry = replica.recent.first, entry.record == number,
                    entry.value == change.rest
                else { return false }
                replica.recent.removeFirst()
                return true
            }
        }
    }

    /// The states are in table files as they were when so much was to be repeated.
    mutating func flushed(_ bytes: Int) {
        self.bytesToRepeat -= bytes
        for (group, replica) in self.replicas where replica.droppable > replica.record.base.index {
            do throws(StorageError) { try self.dropLog(group, replica) } catch { self.damaged[group] = error }
        }
    }

    /// Changes of states that were handed over before a state goes must not come after it.
    private mutating func writeOutStates() {
        guard !self.states.isEmpty else { return }
        self.record()
        self.show()
    }

    // MARK: Jobs

    /// Adds what a job changes. Nothing of a job whose group is damaged is added.
    mutating func add(_ job: GroupJob) -> Answer? {
        if let error = self.damaged[job.group] {
            guard case .remove(let id) = job.work else { return Answer(needsSync: false, result: .damaged(error)) }
            let record = self.replicas[job.group]?.record
            return self.remove(
                job.group, id, record?.incarnation ?? GroupIncarnation(counter: 0, id: 0),
                in: record?.state.term ?? .max)
        }
        do throws(StorageError) {
            return try self.perform(job.work, job.group)
        } catch {
            self.damaged[job.group] = error
            return Answer(needsSync: false, result: .damaged(error))
        }
    }

    private mutating func perform(_ work: GroupJob.Work, _ group: GroupID) throws(StorageError) -> Answer? {
        if case .create(let recovered) = work { return self.create(group, recovered) }
        guard let replica = self.replicas[group] else {
            preconditionFailure("\(group) was never created on this disk, or was removed from it")
        }
        switch work {
        case .create: return nil
        case .write(let write): return try self.write(write, group, replica)
        case .apply(let changes, let position): return try self.apply(changes, position, group, replica)
        case .dropLog(let index):
            try self.dropLog(through: index, group, replica)
            return nil
        case .snapshot(let effect): return self.install(effect, group, replica)
        case .remove(let id):
            precondition(id == replica.record.id, "\(group) is replica \(replica.record.id), not \(id)")
            return self.remove(group, id, replica.record.incarnation, in: replica.record.state.term)
        case .load, .read: preconditionFailure("reads have a thread of their own")
        }
    }

    private mutating func create(_ group: GroupID, _ recovered: RecoveredReplica) -> Answer {
        precondition(self.replicas[group] == nil, "\(group) is on this disk already")
        precondition(
            recovered.log.isEmpty && recovered.log.base == .zero && recovered.applied == 0,
            "a replica of \(group) begins with nothing")
        let replicas = recovered.history.version(at: 0)
        var record = ReplicaRecord(
            incarnation: recovered.incarnation, id: recovered.id, baseReplicas: replicas,
            history: ReplicaHistory(replicas))
        record.state = recovered.state
        self.replicas[group] = Replica(record)
        // Delete the removal marker, which is all that remains of an earlier replica. The new identity supersedes it.
        self.changes.delete(.replicas, GroupKeys.field(group, .removed))
        self.put(.identity, group) { $0.write(identity: record) }
        self.put(.hardState, group) { $0.write(record.state) }
        self.put(.logBase, group) { $0.write(baseOf: record) }
        Database.putApplied(record, of: group, into: &self.changes)
        self.changed.insert(group)
        return Answer(needsSync: true, result: .created)
    }

    private mutating func remove(
        _ group: GroupID, _ id: ReplicaID, _ incarnation: GroupIncarnation, in term: Term
    ) -> Answer {
        self.writeOutStates()
        if let replica = self.replicas.removeValue(forKey: group) { self.forgetEntries(of: replica) }
        self.damaged[group] = nil
        let first = GroupKeys.prefix(group)
        let end = GroupKeys.end(group)
        for family in [Family.replicas, .groupLog, .groupState] { self.changes.delete(family, from: first, to: end) }
        for family in [Family.groupLog, .groupState] { self.deletions.note(family, first) }
        self.put(.removed, group) {
            $0.write(incarnation.counter)
            $0.write(incarnation.id)
            $0.write(id.addedAt)
            $0.write(term)
        }
        self.changed.insert(group)
        return Answer(needsSync: true, result: .removed)
    }

    private mutating func write(
        _ write: LogWrite, _ group: GroupID, _ replica: Replica
    ) throws(StorageError) -> Answer {
        if let first = write.truncateFrom, first <= replica.record.last.index {
            try self.truncate(from: first, group, replica)
        }
        if let state = write.state {
            replica.record.state = state
            self.put(.hardState, group) { $0.write(state) }
        }
        for entry in write.entries { self.append(entry, group, replica) }
        if let incarnation = write.incarnation {
            replica.record.incarnation = incarnation
            self.put(.identity, group) { $0.write(identity: replica.record) }
        }
        self.changed.insert(group)
        return Answer(needsSync: true, result: .stored(through: write.sequence))
    }

    private mutating func append(_ entry: LogEntry, _ group: GroupID, _ replica: Replica) {
        let last = replica.record.last
        precondition(
            entry.index == last.index + 1 && entry.term >= last.position.term,
            "entry \(entry.position) of \(group) cannot follow \(last.position)")
        let (chain, value) = self.changes.put(entry, of: group, after: last.chain)
        replica.record.last = ChainedPosition(position: entry.position, chain: chain)
        replica.recent.append(RecentEntry(place: replica.record.last, record: self.recent.add(), value: value))
        if entry.kind == .configuration, let replicas = ReplicaSet(payload: entry.payload) {
            replica.record.history.append(replicas, at: entry.index)
        }
    }

    private mutating func truncate(
        from first: LogIndex, _ group: GroupID, _ replica: Replica
    ) throws(StorageError) {
        precondition(
            first > replica.record.applied.index, "\(group) has applied \(replica.record.applied), \(first) cannot go")
        let last = try self.place(of: first - 1, group, replica)
        self.changes.delete(
            .groupLog, from: GroupKeys.entry(group, first), to: GroupKeys.entry(group, replica.record.last.index + 1))
        replica.record.last = last
        replica.record.history.truncate(from: first)
        while let entry = replica.recent.last, entry.place.index >= first {
            self.recent.remove(from: entry.record)
            replica.recent.removeLast()
        }
    }

    private mutating func forgetEntries(of replica: Replica) {
        for entry in replica.recent { self.recent.remove(from: entry.record) }
        replica.recent = []
    }

    /// An entry that is in the log, with its chain.
    private func place(
        of index: LogIndex, _ group: GroupID, _ replica: Replica
    ) throws(StorageError) -> ChainedPosition {
        if index == replica.record.base.index { return replica.record.base }
        if index == replica.record.last.index { return replica.record.last }
        if let first = replica.recent.first, index >= first.place.index {
            return replica.recent[Int(index - first.place.index)].place
        }
        guard let place = try self.database.chainedPosition(of: index, in: group) else {
            throw self.database.damage(in: group, "entry \(index) is missing")
        }
        return place
    }

    private mutating func apply(
        _ changes: StateBatch, _ position: LogPosition, _ group: GroupID, _ replica: Replica
    ) throws(StorageError) -> Answer {
        // The log first: no state may survive a crash that its entries did not.
        precondition(
            position.index >= replica.record.applied.index && position.index <= replica.record.last.index,
            "\(group) has applied \(replica.record.applied) and holds \(replica.record.last), not \(position)")
        let applied = try self.place(of: position.index, group, replica)
        precondition(applied.position == position, "\(group) has no entry \(position)")
        self.bytesToRepeat += replica.bytesFound
        replica.bytesFound = 0
        // One buffer for all keys of the batch: most are as long as each other.
        var place = GroupKeys.state(group, replica.record.generation)
        for change in changes.changes {
            place.removeLast(place.count - GroupKeys.stateHeaderBytes)
            switch change {
            case .put(let key, let value):
                place.append(contentsOf: key)
                self.states.put(.groupState, place, value)
            case .delete(let key):
                place.append(contentsOf: key)
                self.states.delete(.groupState, place)
                self.deletions.note(.groupState, place)
            case .deletePrefix(let prefix):
                place.append(contentsOf: prefix)
                self.states.delete(.groupState, from: place, to: GroupKeys.successor(of: place))
                self.deletions.note(.groupState, place)
            }
        }
        replica.record.applied = applied
        Database.putApplied(replica.record, of: group, into: &self.states)
        return Answer(needsSync: false, result: .applied(through: position.index))
    }

    private mutating func dropLog(
        through index: LogIndex, _ group: GroupID, _ replica: Replica
    ) throws(StorageError) {
        precondition(
            index <= replica.record.applied.index, "\(group) has applied \(replica.record.applied), not \(index)")
        replica.droppable = max(replica.droppable, index)
        try self.dropLog(group, replica)
    }

    /// A crash takes the state back to what table files have, and it goes on from there by the log. What has to stay goes after
    /// the next flush.
    private mutating func dropLog(_ group: GroupID, _ replica: Replica) throws(StorageError) {
        let index = min(replica.droppable, try self.database.flushedApplied(of: group, as: replica.record))
        guard index > replica.record.base.index else { return }
        let base = try self.place(of: index, group, replica)
        self.changes.delete(
            .groupLog, from: GroupKeys.entry(group, replica.record.base.index + 1),
            to: GroupKeys.entry(group, index + 1))
        self.deletions.note(.groupLog, GroupKeys.entry(group, replica.record.base.index + 1))
        replica.record.base = base
        replica.record.baseReplicas = replica.record.history.version(at: index)
        replica.record.history.drop(through: index)
        while let entry = replica.recent.first, entry.place.index <= index {
            self.recent.remove(from: entry.record)
            replica.recent.removeFirst()
        }
        // After a flood its memory is given back.
        if replica.recent.isEmpty { replica.recent = [] }
        self.put(.logBase, group) { $0.write(baseOf: replica.record) }
    }

    /// What is asked for is in the table, up to where the recent entries begin, or among those.
    func source(of request: LoadRequest, _ group: GroupID) -> EntrySource {
        guard let recent = self.replicas[group]?.recent, let first = recent.first?.place.index else {
            return EntrySource(request: request)
        }
        guard request.first >= first else {
            var request = request
            request.last = min(request.last, first - 1)
            return EntrySource(request: request)
        }
        var values: [(changes: [UInt8], value: Range<Int>)] = []
        var bytes = 0
        for entry in recent.dropFirst(Int(clamping: request.first - first)) {
            bytes += entry.value.count - LogRecord.headerBytes + LogEntry.overheadBytes
            guard entry.place.index <= request.last, bytes <= request.bytesMax || values.isEmpty else { break }
            values.append((self.recent.changes(of: entry.record), entry.value))
        }
        return EntrySource(request: request, recent: values)
    }

    // MARK: Snapshots on their way in

    private mutating func install(_ effect: SnapshotEffect, _ group: GroupID, _ replica: Replica) -> Answer? {
        switch effect {
        case .begin(let position):
            replica.install = SnapshotReceiver(position, of: group)
            self.deleteState(group, replica.incoming)
            return nil
        case .chunk(let position, let offset, let bytes):
            guard replica.install?.position == position else { return nil }
            for entry in replica.install?.receive(bytes, at: offset) ?? [] {
                self.changes.put(.groupState, GroupKeys.state(group, replica.incoming, entry.key), entry.value)
            }
            return nil
        case .finish(let position, let replicas):
            let install = replica.install
            replica.install = nil
            guard let install, install.position == position, let chain = install.result else {
                self.deleteState(group, replica.incoming)
                return Answer(needsSync: false, result: .snapshot(.refused(position)))
            }
            self.replace(group, replica, by: ChainedPosition(position: position, chain: chain), replicas)
            return Answer(needsSync: true, result: .snapshot(.installed(position)))
        case .discard:
            replica.install = nil
            self.deleteState(group, replica.incoming)
            return nil
        case .open, .readChunk, .close: preconditionFailure("reads have a thread of their own")
        }
    }

    /// The state that came in takes the place of the old one, and its position that of the log: all in one batch, so that
    /// whatever a crash leaves is whole.
    private mutating func replace(
        _ group: GroupID, _ replica: Replica, by place: ChainedPosition, _ replicas: ReplicaHistory.Version
    ) {
        precondition(
            place.index > replica.record.applied.index,
            "\(group) has applied \(replica.record.applied), a snapshot of \(place.position) would take it back")
        self.writeOutStates()
        self.deleteState(group, replica.record.generation)
        self.changes.delete(.groupLog, from: GroupKeys.prefix(group), to: GroupKeys.end(group))
        self.deletions.note(.groupLog, GroupKeys.prefix(group))
        replica.record.base = place
        replica.record.baseReplicas = replicas
        replica.record.generation = replica.incoming
        replica.record.history = ReplicaHistory(replicas)
        replica.record.last = place
        replica.record.applied = place
        self.forgetEntries(of: replica)
        self.put(.logBase, group) { $0.write(baseOf: replica.record) }
        Database.putApplied(replica.record, of: group, into: &self.changes)
        self.changed.insert(group)
    }

    private mutating func deleteState(_ group: GroupID, _ generation: StateGeneration) {
        let first = GroupKeys.state(group, generation)
        self.changes.delete(.groupState, from: first, to: GroupKeys.successor(of: first))
        self.deletions.note(.groupState, first)
    }

    private mutating func put(_ field: ReplicaField, _ group: GroupID, _ write: (inout WireWriter) -> Void) {
        let key = GroupKeys.field(group, field)
        self.changes.put(.replicas, key, FieldCodec.encrypt(key, write))
    }
}
