internal import MeshAPI
internal import MeshCore
package import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// Reads as much of a run as its view needs.
package struct RunReader: CallerService {
    private static let outlineBytesMax = 256 << 10
    private static let holdersMax = 3

    package let service: AgentService

    /// A run for its view, which shows no step's values. Nil if the caller has no such run.
    ///
    /// - Parameter page: makes the page whose steps are needed, or nil for all.
    package func outline(
        of id: String, detail: JournalDetail, page: (RunRecord) throws -> JournalPage? = { _ in nil }
    ) async throws -> (run: RunHistory, page: JournalPage?)? {
        guard SystemPath.isSegment(id), let start = try await JournalReader(of: id, from: 0, using: self.actors),
            self.service.permissions.maySee(start.record)
        else { return nil }
        let record = start.record
        let page = try page(start.record)
        func read(_ scan: JournalPage.Scan?) async throws -> RunHistory {
            var reader = start
            var scan = scan
            var history = self.service.permissions.history(id, record)
            let room = ValueRoom(bytes: Self.outlineBytesMax)
            while let entry = try await reader.next(detail, within: room, kind: { _ in .step }) {
                history.apply(entry)
                guard let index = scan?.skip(after: entry, at: reader.index - 1) else { continue }
                reader.skip(to: index)
                history.skip(to: index)
            }
            return history
        }
        // Any entry may have an open question, a source or a file.
        let maySkip = record.open?.questions == nil && record.summary?.hasFindings == nil
        do {
            var history = try await read(maySkip ? page.flatMap { JournalPage.Scan(of: $0, record) } : nil)
            guard let key = history.end?.outputStep else { return (history, page) }
            if history.steps[key]?.end == nil, history.isPartial { history = try await read(nil) }
            if let step = history.steps[key], step.end?.isAbridged == true {
                history.restore(try await self.actors.end(of: step, in: id, record, detail))
            }
            return (history, page)
        } catch let error as MeshError where error.code == .notFound { return nil }
    }

    /// The run as far as its row tells. Nil if only its journal does, or if the caller may not see it.
    package func history(of row: RunRows.Row) -> RunHistory? {
        let record = row.record
        guard let summary = record.summary, record.open?.questions == nil, self.service.permissions.maySee(record)
        else {
            return nil
        }
        var history = self.service.permissions.history(row.id, record)
        history.apply(.accepted(input: RawJSON(row.input), variables: nil))
        history.skip(to: record.journal.count - 1)
        if let end = summary.end {
            let output = end.output.map(RawJSON.init)
            history.apply(
                .finished(RunEnd(status: record.status, output: output, error: end.error, at: history.changed)))
        }
        return history
    }

    /// Names the runs that hold the place which this one waits for, as far as the caller may see them.
    package func addHolders(to view: inout RunView, of record: RunRecord) async {
        guard view.waitingFor != nil, record.joined == nil, let gate = record.open?.awaitedGate, gate.rate == nil,
            let path = gate.actor,
            let running = try? await self.actors.call(
                path, GateActor.Command.read(from: nil), as: GateActor.Record.self
            ).answer.running
        else { return }
        var holders: [String] = []
        for id in running.prefix(Self.holdersMax) where id != view.id {
            if (try? await self.service.record(of: id)) != nil { holders.append(id) }
        }
        guard !holders.isEmpty else { return }
        let others = running.count > holders.count ? " and \(running.count - holders.count) more" : ""
        view.waitingBehind = holders
        view.waitingFor? += ", held by run\(running.count > 1 ? "s" : "") \(holders.joined(separator: ", "))\(others)"
    }
}
