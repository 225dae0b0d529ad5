internal import MeshAPI
internal import MeshCore
package import MeshJournal
internal import MeshRunActors
package import MeshRuns
package import MeshStore

/// Reads a run's journal up to the length that its record gives, and holds one page of it at a time.
package struct JournalReader {
    package let record: RunRecord
    /// The index of the next entry.
    package private(set) var index: Int
    private let id: String
    private let actors: ActorClient
    private var lines: ArraySlice<[UInt8]>
    /// The kinds of the steps that it has seen begin, and not end.
    private var kinds: [String: StepKind] = [:]

    /// Nil if there is no such run.
    ///
    /// - Parameter snapshot: the record and some entries from `index`, in place of the first read.
    package init?(
        of id: String, from index: Int?, startingWith snapshot: [[UInt8]] = [], using actors: ActorClient
    ) async throws {
        var lines = snapshot
        if lines.isEmpty {
            let command = JSON.encode(RunActor.Command.read(from: index))
            lines = Lines.split(try await actors.send(command, to: SystemPath.run(id)))
        }
        guard lines.first != RawJSON.null.bytes else { return nil }
        self.record = try JSON.decode(RunRecord.self, from: lines.first ?? [])
        self.id = id
        self.actors = actors
        self.index = index ?? 0
        self.lines = lines.dropFirst()
    }

    package mutating func skip(to index: Int) {
        self.lines = self.lines.dropFirst(index - self.index)
        self.index = index
    }

    /// Nil after the last entry. Throws `notFound` if the run was deleted meanwhile.
    ///
    /// - Parameter kind: of a step that has begun before the first entry that is read.
    package mutating func next(
        _ detail: JournalDetail, within room: ValueRoom? = nil, kind: (String) -> StepKind? = { _ in nil }
    ) async throws -> JournalEntry? {
        guard self.index < self.record.journal.count else { return nil }
        if self.lines.isEmpty {
            self.lines = try await self.actors.page(
                of: self.record.journal, at: SystemPath.run(self.id), from: self.index)[...]
        }
        guard let line = self.lines.popFirst() else { throw MeshError.noRun(self.id) }
        self.index += 1
        let entry = try JSON.decode(JournalEntry.self, from: line)
        if room != nil, case .began(let start) = entry { self.kinds[start.key] = start.kind }
        if let room, case .earlier(var row) = entry, !row.has(.settled), let end = row.end,
            !room.takes(end, ofKind: row.start.kind)
        {
            row.end = end.abridged()
            return .earlier(row)
        }
        guard let room, case .ended(var end) = entry,
            let kind = self.kinds.removeValue(forKey: end.key) ?? kind(end.key),
            !room.takes(end, ofKind: kind)
        else { return entry.blob == nil ? entry : try await self.actors.loadingLargeValues(of: entry, detail) }
        if kind == .model, detail == .all { end = try await self.actors.loadingLargeValues(of: end) }
        return .ended(end.abridged(keepingResult: kind == .model && detail == .all && end.hasCallsOrSteering))
    }
}

extension ActorClient {
    package func record(of id: String) async throws -> RunRecord? {
        try await JournalReader(of: id, from: nil, using: self)?.record
    }

    /// A run's record, and its journal from `index`. Nil if there is no such run. See `JournalReader`.
    package func journal(
        of id: String, from index: Int, startingWith snapshot: [[UInt8]] = [], detail: JournalDetail = .all,
        within room: ValueRoom? = nil, kind: (String) -> StepKind? = { _ in nil }
    ) async throws -> (record: RunRecord, entries: [JournalEntry])? {
        guard var reader = try await JournalReader(of: id, from: index, startingWith: snapshot, using: self) else {
            return nil
        }
        var entries: [JournalEntry] = []
        do {
            while let entry = try await reader.next(detail, within: room, kind: kind) { entries.append(entry) }
        } catch let error as MeshError where error.code == .notFound { return nil }
        return (reader.record, entries)
    }

    /// Nil if there is no such run.
    package func history(
        of id: String, startingWith snapshot: [[UInt8]] = [], detail: JournalDetail = .all,
        within room: ValueRoom? = nil
    ) async throws -> RunHistory? {
        guard
            let (record, entries) = try await self.journal(
                of: id, from: 0, startingWith: snapshot, detail: detail, within: room)
        else { return nil }
        var history = RunHistory(id: id, record: record)
        for entry in entries { history.apply(entry) }
        return history
    }

    /// The end of a step with the values that a reader has left out. `record` is of its run.
    package func end(of step: RunHistory.Step, in id: String, _ record: RunRecord, _ detail: JournalDetail = .all)
        async throws -> StepEnd
    {
        guard let position = step.position,
            let line = try await self.page(of: record.journal, at: SystemPath.run(id), from: position, bytesMax: 0)
                .first,
            let end = try await self.loadingLargeValues(of: JSON.decode(from: line), detail).stepEnd,
            end.key == step.start.key
        else { throw MeshError.noRun(id) }
        return end
    }
}
