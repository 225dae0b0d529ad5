internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

extension Attempt {
    /// What the model that has asked for a step may not know of earlier runs' writes.
    func writesNotice(for key: String) -> String? {
        let (recorded, writers) = self.earlierWrites(unknownAt: key)
        var lineage = recorded
        lineage?.noteWrites(of: writers, after: recorded)
        return lineage?.writesNotice
    }

    private func earlierWrites(unknownAt key: String) -> (lineage: Lineage?, copied: [RunHistory.Step]) {
        let isWorkers = self.hasReplayCheck
        return self.withHistory { ($0.record.lineage, isWorkers ? $0.copiedWriters(unknownAt: key) : []) }
    }

    /// Nil unless executing the step could repeat a write of an earlier attempt or run.
    func errorForEarlierWrites(of start: StepStart, known: RunHistory.Step?) -> AgentError? {
        if planted(.repeatedWrite), known?.hasWritten == true { return nil }
        if let known, known.hasWritten { return known.interruption }
        guard start.kind == .tool, start.work == nil else { return nil }
        let (lineage, copied) = self.earlierWrites(unknownAt: start.key)
        let begun = (lineage?.begun ?? []) + copied.map { Lineage.marks(ofWriting: $0.start).command }
        guard !begun.isEmpty, case let marks = Lineage.marks(ofWriting: start),
            begun.contains(marks.place) || begun.contains(marks.command)
        else { return nil }
        let notice = self.writesNotice(for: start.key)
        return AgentError(
            .outcomeUnknown,
            "\(start.name ?? "the command") was not executed, since it may repeat a command that wrote to the network; "
                + (notice ?? "an earlier run has executed one at this place"),
            hint: "look at what the server has before you repeat a write")
    }
}
