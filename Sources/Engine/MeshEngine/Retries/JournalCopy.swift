internal import MeshAPI
package import MeshJournal
internal import MeshRunActors
internal import MeshRuns
package import MeshStore

/// Writes steps of one run into the journal of another, which is on hold. A repeated copy adds only what is missing.
package struct JournalCopy {
    /// The limits for the entries in one command.
    package static let batchMax = (count: 100, bytes: 400 << 10)

    private let history: RunHistory
    private let run: String
    /// False for a fork, whose copied effects still belong to the earlier run.
    private let takesOver: Bool
    private let actors: ActorClient

    package init(of history: RunHistory, to run: String, takesOver: Bool, through actors: ActorClient) {
        self.history = history
        self.run = run
        self.takesOver = takesOver
        self.actors = actors
    }

    /// The entries keep their order, since a replay follows it.
    package func write(_ steps: [RunHistory.Step], notes: [ReplayNote], table: [EarlierStep] = []) async throws {
        var groups: [(index: Int, entries: [JournalEntry])] = []
        for step in try await self.actors.completingRecords(of: steps.sorted { $0.index < $1.index }, in: self.history)
        {
            let (opening, closing) = try await self.entries(for: step)
            groups += [(step.index, opening), (step.position ?? .max, closing)]
        }
        for note in notes {
            groups.append((note.index, [.began(ReplayNote.start), .ended(try await self.actors.storing(note.end))]))
        }
        var rows: [JournalEntry] = []
        for var row in table {
            // Only a step that may get its end needs the values. A record refers to those of other steps.
            row.end?.record = nil
            row.start.facts?.rank = nil
            if !self.actors.mesh.supports(.currentFormats) { row.start.facts?.dropCurrentFormats() }
            if row.outcome != .completed, !row.has(.keepsEnd), !row.has(.mayStand) { row.end = nil }
            if let end = row.end { row.end = try await self.copy(end) }
            rows.append(.earlier(row))
        }
        var lines = [[UInt8]]()
        var bytes = 0
        var length = 1
        func flush() async throws {
            _ = try await self.actors.call(
                SystemPath.run(self.run), RunActor.Command.copy(from: length), entries: lines, as: Ignored.self)
            bytes = 0
            length += lines.count
            lines = []
        }
        for entry in groups.sorted(by: { $0.index < $1.index }).flatMap(\.entries) + rows {
            let line = JSON.encode(entry)
            if lines.count == Self.batchMax.count || bytes + line.count > Self.batchMax.bytes { try await flush() }
            lines.append(line)
            bytes += line.count
        }
        if !lines.isEmpty { try await flush() }
    }

    /// The new run may outlive the earlier one, so it gets its own files.
    package func files(_ attachments: Attachments?) async throws -> Attachments? {
        if let rows = attachments?.rows { return try await rows.copy(through: self.actors).attachments }
        guard var files = attachments?.files else { return nil }
        for index in files.indices { files[index].bytes = try await self.actors.bytes(of: files[index]) }
        var copy = try await self.actors.store(files)
        copy.earlier = attachments?.earlier
        return copy
    }

    private func copy(_ end: StepEnd) async throws -> StepEnd {
        var end = end
        (end.usage, end.model, end.firstItem, end.isUnpriced) = (nil, nil, nil, nil)
        if !self.takesOver { (end.undo, end.effects) = (nil, nil) }
        // The new run holds the workspace's packs too.
        if end.findings?.workspace == nil {
            let attachments = try await self.files(end.findings?.attachments)
            end.findings?.attachments = attachments
        }
        return try await self.actors.storing(end)
    }

    private func entries(for step: RunHistory.Step) async throws -> ([JournalEntry], [JournalEntry]) {
        var start = step.start
        var ends = step.writes.map { JournalEntry.wrote(step: step.start.key, write: $0) }
        (start.ranOn, start.copy) = (step.node, start.copy ?? .exact)
        if !step.hasSucceeded || step.end?.failedRequests != nil {
            start.facts?.requests = step.requests(in: self.history)
        }
        if !self.actors.mesh.supports(.currentFormats) { start.facts?.dropCurrentFormats() }
        if !self.takesOver { start.work?.hasUndo = false }
        guard step.end != nil else { return ([.began(start)], []) }
        // The child and the cost belong to the earlier run.
        start.childCall?.earlierRun = step.start.child ?? step.start.earlierChild
        start.childCall?.run = nil
        for end in [step.received, step.end].compactMap(\.self) { ends.append(.ended(try await self.copy(end))) }
        guard var question = self.history.question(at: start.key) else { return ([.began(start)], ends) }
        question.id = Question.id(at: start.key, of: self.run)
        question.run = self.run
        return ([.began(start), .asked(question)], ends + [.settled(questions: [question.id])])
    }
}
