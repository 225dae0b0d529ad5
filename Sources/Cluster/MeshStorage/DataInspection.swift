public import MeshCore
public import MeshRaft

/// Reads the database of a stopped node without changing a byte of it.
public final class DataInspection {
    private let database: Database
    private let mark: FoundWatermark
    private var report: DataReport

    /// - Throws: what keeps the whole database from being read, as it would keep a node from starting.
    public init(directory: String) throws(StorageError) {
        let (database, journal) = try Database.inspect(directory)
        let (format, owner) = try database.owner()
        let mark = try FoundWatermark.read(Watermark.path(of: directory), node: owner)
        let report = DataReport(
            path: directory, node: owner.description, format: format, commits: journal.last)
        self.database = database
        self.mark = mark
        self.report = report
    }

    // MARK: Verifying

    /// Reads everything and checks what can be checked: the checksum of every block, every entry's hash and its place in the
    /// chain, every record of a replica, and all of it against the watermark.
    public func verify() -> DataReport {
        self.checkWatermark()
        for family in Family.allCases { self.checkTable(family) }
        self.checkGroups()
        return self.report
    }

    /// The groups alone, their states counted.
    public func groups() -> DataReport {
        self.checkWatermark()
        self.checkGroups()
        return self.report
    }

    private func add(_ severity: DataReport.Severity, _ place: String, _ text: String, fix: String) {
        self.report.findings.append(.init(severity: severity, place: place, text: text, fix: fix))
    }

    private func checkWatermark() {
        switch self.mark {
        case .none where (try? self.database.groups(in: .replicas))?.isEmpty == true: break
        case .none:
            self.add(
                .loss, "watermark", "its file is missing, so lost writes cannot be detected",
                fix: "start the node: its replicas restrict their voting until they have caught up with the others")
        case .unreadable(let error):
            self.add(
                .loss, "watermark", "its file is corrupt (\(error))",
                fix: "start the node: its replicas restrict their voting until they have caught up with the others")
        case .mark(let mark):
            self.report.promised = mark.commits
            guard mark.commits > self.report.commits else { return }
            self.add(
                .loss, "watermark",
                "\(mark.commits) commits were fsynced, but the database has \(self.report.commits)",
                fix: "start the node: replicas that lost writes restrict their voting until they have caught "
                    + "up; then check whether the disk honours fsync")
        }
    }

    private func checkTable(_ family: Family) {
        var table = DataReport.Table(name: family.name, entries: 0, bytes: 0)
        do throws(StorageError) {
            let iterator = self.database.iterator(family)
            iterator.seek([])
            while try iterator.isValid(), !iterator.keyStarts(with: GroupKeys.record) {
                table.entries += 1
                table.bytes += iterator.byteCount
                iterator.next()
            }
        } catch {
            self.add(
                .damage, "table \(family.name)", "it cannot be read past entry \(table.entries): \(error.detail)",
                fix: "restore the data directory from a backup, or replace this node with a new one")
        }
        self.report.tables.append(table)
    }

    // MARK: Groups

    private func checkGroups() {
        let found = attempt { () throws(StorageError) in
            try self.database.findGroups(tailBytesMax: RaftSettings().tailBytesMax)
        }
        guard case .success(let found) = found else {
            if case .failure(let error) = found {
                self.add(
                    .damage, "database", error.detail,
                    fix: "restore the data directory from a backup, or replace this node with a new one")
            }
            return
        }
        let judged = GroupJudgement.judge(
            found, commits: self.report.commits, against: self.mark, in: self.database)
        for group in judged { self.check(group) }
    }

    private func check(_ judged: JudgedGroup) {
        var group = DataReport.Group(group: judged.group.number, status: .sound)
        let place = judged.group.description
        switch judged.found {
        case .damaged(let error):
            group.status = .damaged
            self.add(
                .damage, place, error.detail,
                fix: "remove this replica from its group and add the node again: the others hold its data")
        case .removed: group.status = .removed
        case .replica(let record, let log):
            let shortfall = record.state.shortfall
            let acknowledged = judged.lost ?? shortfall?.acknowledged
            group.status = judged.lost != nil || shortfall != nil ? .short : .sound
            group.replica = DataReport.Replica(record, log, acknowledged: acknowledged)
            self.check(record, lost: judged.lost, place)
        }
        self.countState(judged.group, judged.found.record?.generation, into: &group)
        self.report.groups.append(group)
    }

    private func check(_ record: ReplicaRecord, lost: LogIndex?, _ place: String) {
        if let lost {
            let last = record.last.index
            let more = lost > last ? "up to \(lost) was acknowledged" : "more may have been acknowledged"
            self.add(
                .loss, place, "its log ends at \(last), and \(more)",
                fix: "start the node: this replica restricts its voting until it has caught up")
        } else if let shortfall = record.state.shortfall {
            self.add(
                .note, place, "it lost writes earlier, and had acknowledged up to \(shortfall.acknowledged)",
                fix: "none needed: it restricts its voting until it has caught up")
        }
    }

    /// - Parameter generation: the state in force; nil where nobody can say which that is.
    private func countState(_ id: GroupID, _ generation: StateGeneration?, into group: inout DataReport.Group) {
        do throws(StorageError) {
            let iterator = self.database.iterator(.groupState)
            let prefix = generation.map { GroupKeys.state(id, $0) } ?? GroupKeys.prefix(id)
            iterator.seek(prefix)
            while try iterator.isValid(), iterator.keyStarts(with: prefix) {
                group.stateEntries += 1
                group.stateBytes += iterator.byteCount - GroupKeys.stateHeaderBytes
                iterator.next()
            }
            if let generation, try self.database.holdsRemains(of: id, beside: generation) {
                self.add(
                    .note, id.description, "it has a partly received snapshot",
                    fix: "none needed: the next start removes the partial snapshot")
            }
        } catch {
            group.status = .damaged
            self.add(
                .damage, id.description, "its state cannot be read past value \(group.stateEntries): \(error.detail)",
                fix: "remove this replica from its group and add the node again: the others hold its data")
        }
    }

    // MARK: Entries

    /// Whether there is anything of a group.
    public func holds(_ group: GroupID) throws(StorageError) -> Bool {
        let prefix = GroupKeys.prefix(group)
        for family in [Family.replicas, .groupLog, .groupState] {
            let iterator = self.database.iterator(family)
            iterator.seek(prefix)
            if try iterator.isValid(), iterator.keyStarts(with: prefix) { return true }
        }
        return false
    }

    /// Entries of one log in order, each checked.
    public func entries(
        of group: GroupID, from first: LogIndex, limit: Int, withPayload: Bool
    ) throws(StorageError) -> [DataReport.Entry] {
        var entries: [DataReport.Entry] = []
        try self.database.visitLog(of: group, from: first, after: nil) { record, value throws(StorageError) in
            guard entries.count < limit else { return false }
            let payload = record.entry(value).payload
            entries.append(
                DataReport.Entry(
                    index: record.position.index, term: record.position.term, kind: "\(record.kind)",
                    bytes: payload.count, chain: hexadecimal(record.chain),
                    payload: withPayload ? payload.map(hexadecimal).joined() : nil))
            return true
        }
        return entries
    }
}

extension DataReport.Replica {
    fileprivate init(_ record: ReplicaRecord, _ log: RaftLog, acknowledged: LogIndex?) {
        let replicas = record.history.latest.replicas
        self.init(
            addedAt: record.id.addedAt, incarnation: record.incarnation.counter, term: record.state.term,
            vote: record.state.vote?.description, base: record.base.index, last: record.last.index,
            applied: record.applied.index, logBytes: log.bytes, chain: hexadecimal(record.last.chain),
            voters: replicas.voters.map(\.description), learners: replicas.learners.map(\.description),
            acknowledged: acknowledged)
    }
}

private func hexadecimal<Number: FixedWidthInteger>(_ number: Number) -> String {
    let text = String(number, radix: 16)
    return String(repeating: "0", count: Number.bitWidth / 4 - text.count) + text
}
