internal import MeshCore
internal import MeshRaft

/// Reading what lies of groups, with everything checked that can be.
extension Database {
    // MARK: The log

    /// Visits the entries of a log in order from `first` on, until `visit` returns false. Each one is checked: its own hash,
    /// that it follows the one before, and that terms do not fall.
    ///
    /// - Parameter before: what the first must follow, if that is known.
    func visitLog(
        of group: GroupID, from first: LogIndex, after before: ChainedPosition?,
        _ visit: (LogRecord, RawSpan) throws(StorageError) -> Bool
    ) throws(StorageError) {
        let iterator = self.iterator(.groupLog)
        let prefix = GroupKeys.prefix(group)
        var before = before
        iterator.seek(GroupKeys.entry(group, first))
        while try iterator.isValid(), iterator.key.starts(with: prefix) {
            let record = try self.checked(iterator.key, iterator.value, of: group, after: before)
            guard try visit(record, iterator.value) else { return }
            before = ChainedPosition(position: record.position, chain: record.chain)
            iterator.next()
        }
    }

    private func checked(
        _ key: RawSpan, _ value: RawSpan, of group: GroupID, after before: ChainedPosition?
    ) throws(StorageError) -> LogRecord {
        var index: LogIndex = before.map { $0.index + 1 } ?? 0
        let record: LogRecord
        do throws(WireError) {
            var reader = WireReader(key)
            _ = try reader.read(UInt32.self)
            index = try reader.read()
            try reader.end()
            record = try LogRecord(reading: value, at: index, of: group)
        } catch { throw self.damage(in: group, "entry \(index) is corrupt (\(error))") }
        guard let before else { return record }
        guard index == before.index + 1 else {
            throw self.damage(in: group, "entry \(before.index + 1) is missing: the next one there is \(index)")
        }
        guard record.previous == before.chain, record.position.term >= before.position.term else {
            throw self.damage(in: group, "entry \(index) does not follow the one before it")
        }
        return record
    }

    /// The place of one entry, checked; nil if it is not there.
    func chainedPosition(of index: LogIndex, in group: GroupID) throws(StorageError) -> ChainedPosition? {
        guard let value = try self.get(.groupLog, GroupKeys.entry(group, index)) else { return nil }
        let record = try self.record(reading: value.raw, at: index, in: group)
        return ChainedPosition(position: record.position, chain: record.chain)
    }

    private func record(
        reading value: RawSpan, at index: LogIndex, in group: GroupID
    ) throws(StorageError) -> LogRecord {
        do throws(WireError) { return try LogRecord(reading: value, at: index, of: group) } catch {
            throw self.damage(in: group, "entry \(index) is corrupt (\(error))")
        }
    }

    /// Entries as a `LoadRequest` asks for them, or fewer; none if the first is gone.
    func load(_ source: EntrySource, of group: GroupID) throws(StorageError) -> [LogEntry] {
        let request = source.request
        var entries: [LogEntry] = []
        if let recent = source.recent {
            for ((changes, place), index) in zip(recent, request.first...) {
                let value = changes.raw.extracting(place)
                entries.append(try self.record(reading: value, at: index, in: group).entry(value))
            }
            return entries
        }
        var bytes = 0
        try self.visitLog(of: group, from: request.first, after: nil) { record, value throws(StorageError) in
            guard record.position.index <= request.last, !entries.isEmpty || record.position.index == request.first
            else { return false }
            let entry = record.entry(value)
            bytes += entry.byteCount
            if bytes > request.bytesMax, !entries.isEmpty { return false }
            entries.append(entry)
            return true
        }
        return entries
    }

    // MARK: The state

    /// All of one moment: a snapshot that took the place of the state in between would leave holes.
    func read(_ reads: [StateRead], of group: GroupID, isInMemory: Bool = false) throws(StorageError)
        -> [[StorageEntry]]
    {
        let snapshot = self.makeSnapshot(fillsCache: true, isInMemory: isInMemory)
        guard let generation = try self.logBase(of: group, at: snapshot)?.generation else {
            return reads.map { _ in [] }
        }
        var answers: [[StorageEntry]] = []
        answers.reserveCapacity(reads.count)
        for read in reads {
            switch read {
            case .key(let key):
                let value = try self.get(.groupState, GroupKeys.state(group, generation, key), at: snapshot)
                answers.append(value.map { [StorageEntry(key: key, value: $0)] } ?? [])
            case .range(let prefix, let start, let limit, let bytesMax):
                let first = start.lexicographicallyPrecedes(prefix) ? prefix : start
                answers.append(
                    try self.iterator(.groupState, at: snapshot).entries(
                        from: GroupKeys.state(group, generation, first),
                        prefix: GroupKeys.state(group, generation, prefix), limit: limit, bytesMax: bytesMax,
                        dropping: GroupKeys.stateHeaderBytes))
            case .slice(let range, let limit, let bytesMax):
                answers.append(
                    try self.entries(
                        of: .groupState, in: range.under(GroupKeys.state(group, generation, [])), at: snapshot,
                        limit: limit, bytesMax: bytesMax, dropping: GroupKeys.stateHeaderBytes))
            }
        }
        return answers
    }

    /// What the state in force is of; nil if there is none.
    func applied(of group: GroupID, at snapshot: borrowing DatabaseSnapshot) throws(StorageError) -> AppliedMark? {
        try self.applied(of: group, try self.get(.groupState, GroupKeys.applied(group), at: snapshot))
    }

    func applied(of group: GroupID, as record: ReplicaRecord) throws(StorageError) -> ChainedPosition? {
        let found = try self.applied(of: group, try self.get(.groupState, GroupKeys.applied(group)))
        guard let found else { return nil }
        // A forced recovery raises the incarnation through the journal, and the state follows with its next flush.
        let isOwn = found.incarnation == record.incarnation || found.incarnation.counter < record.incarnation.counter
        guard isOwn, found.id == record.id else {
            throw self.damage(in: group, "its state is that of replica \(found.id)")
        }
        guard found.generation == record.generation else {
            throw self.damage(in: group, "its state and its log belong to different generations")
        }
        return found.place
    }

    /// How far the state is that no crash takes back. One that a replica before had does not count.
    func flushedApplied(of group: GroupID, as record: ReplicaRecord) throws(StorageError) -> LogIndex {
        let found = try self.applied(of: group, try self.getFlushed(.groupState, GroupKeys.applied(group)))
        guard let found, found.incarnation == record.incarnation, found.id == record.id,
            found.generation == record.generation
        else { return 0 }
        return found.place.index
    }

    private func applied(of group: GroupID, _ value: [UInt8]?) throws(StorageError) -> AppliedMark? {
        guard let value else { return nil }
        do throws(WireError) {
            return try FieldCodec.open(GroupKeys.applied(group), value.raw) { reader throws(WireError) in
                let (incarnation, id) = try reader.identity()
                return AppliedMark(
                    incarnation: incarnation, id: id, place: try reader.chainedPosition(), generation: try reader.read()
                )
            }
        } catch {
            throw self.damage(in: group, "the log position of its state is corrupt (\(error))")
        }
    }

    static func putApplied(_ record: ReplicaRecord, of group: GroupID, into changes: inout Changes) {
        let key = GroupKeys.applied(group)
        changes.put(
            .groupState, key,
            FieldCodec.encrypt(key) {
                $0.write(identity: record)
                $0.write(at: record.applied)
                $0.write(record.generation)
            })
    }

    func logBase(of group: GroupID, at snapshot: borrowing DatabaseSnapshot) throws(StorageError) -> RecordedBase? {
        try self.field(.logBase, of: group, at: snapshot) { reader throws(WireError) in try reader.logBase() }
    }

    /// Whether there is something of a snapshot that was not whole when the process ended.
    func holdsRemains(of group: GroupID, beside generation: StateGeneration) throws(StorageError) -> Bool {
        let next = GroupKeys.state(group, generation &+ 1)
        let iterator = self.iterator(.groupState)
        iterator.seek(next)
        guard try iterator.isValid() else { return false }
        return iterator.keyStarts(with: next)
    }

    // MARK: Fields

    func field<Value>(
        _ field: ReplicaField, of group: GroupID, _ read: (inout WireReader) throws(WireError) -> Value
    ) throws(StorageError) -> Value? {
        let key = GroupKeys.field(group, field)
        return try self.field(field, of: group, key, try self.get(.replicas, key), read)
    }

    func field<Value>(
        _ field: ReplicaField, of group: GroupID, at snapshot: borrowing DatabaseSnapshot,
        _ read: (inout WireReader) throws(WireError) -> Value
    ) throws(StorageError) -> Value? {
        let key = GroupKeys.field(group, field)
        return try self.field(field, of: group, key, try self.get(.replicas, key, at: snapshot), read)
    }

    private func field<Value>(
        _ field: ReplicaField, of group: GroupID, _ key: [UInt8], _ value: [UInt8]?,
        _ read: (inout WireReader) throws(WireError) -> Value
    ) throws(StorageError) -> Value? {
        guard let value else { return nil }
        do throws(WireError) { return try FieldCodec.open(key, value.raw, read) } catch {
            throw self.damage(in: group, "its record '\(field)' is corrupt (\(error))")
        }
    }

    /// Groups that have anything in a family, in ascending order: one seek each.
    func groups(in family: Family) throws(StorageError) -> [GroupID] {
        let iterator = self.iterator(family)
        var groups: [GroupID] = []
        iterator.seek([])
        while try iterator.isValid(), !iterator.keyStarts(with: GroupKeys.record) {
            var reader = WireReader(iterator.key)
            guard let number = try? reader.read(UInt32.self), number < .max else {
                throw StorageError(
                    .corrupt, operation: "read \(family.name) in the database \(self.path)",
                    detail: "it has a key that belongs to no group")
            }
            groups.append(GroupID(number))
            iterator.seek(GroupKeys.end(GroupID(number)))
        }
        return groups
    }

    /// The only fix there is for one replica of several is another one, and only another member can have that.
    func damage(in group: GroupID, _ what: String) -> StorageError {
        StorageError(
            .corrupt, operation: "use \(group) in the database \(self.path)",
            detail: "\(what); another member has to take this replica's place")
    }
}
