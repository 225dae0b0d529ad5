internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshServices

/// Writes the ended runs that a file lacks, the oldest first.
///
/// Runs are listed by their start. So the cursor names each run that was open when the export passed it, and the next
/// export asks for those by their ids.
struct RunExport {
    struct Outcome: Encodable {
        var exported = 0
        var open = 0
        /// Deleted since they were listed, or since the last export found them open.
        var gone = 0
        /// True if runs may have begun and expired since the last export, and otherwise absent.
        var late: Bool?
    }

    /// A start may appear in the list a moment after later ones, so each export lists this much of the last one again.
    private static let overlapMilliseconds: UInt64 = 600_000
    private static let runsAtOnce = 8
    private static let runsPerCursor = 2_000

    let filter: RunFilterOptions
    /// Nil for standard output.
    let file: ExportFile?
    let node: NodeAPI

    func perform() async throws -> Outcome {
        var cursor = self.file?.cursor ?? ExportCursor()
        var outcome = Outcome()
        // A duration counts back from the first export that finds a run.
        if cursor.newest == 0, let since = self.filter.parameters.first(where: { $0.name == "since" }) {
            cursor.since = try UsageQuery.time(since.value, named: "since", now: wallClock())
        }
        let began = wallClock()
        let (new, retentionSeconds) = try await self.list(after: cursor)
        if let last = cursor.listed, let retentionSeconds, self.filter.until == nil,
            last + UInt64(clamping: retentionSeconds) * 1_000 < began
        {
            outcome.late = true
        }
        let runs = cursor.open.map { (id: $0, created: UInt64?.none, isOpen: false) } + new
        var open = Set(cursor.open)
        for start in stride(from: 0, to: runs.count, by: Self.runsAtOnce) {
            let batch = runs[start...].prefix(Self.runsAtOnce)
            let reads = batch.map { run in Task { run.isOpen ? nil : try await self.firstPart(of: run.id) } }
            defer { for read in reads { read.cancel() } }
            for (run, read) in zip(batch, reads) {
                open.remove(run.id)
                do {
                    if let part = try await read.value {
                        if try await self.write(part) { outcome.exported += 1 }
                    } else {
                        open.insert(run.id)
                    }
                } catch let failure as CommandFailure where failure.code == .notFound {
                    try self.file?.dropPartialLine()
                    outcome.gone += 1
                }
                if let created = run.created { cursor.pass(run.id, created: created) }
            }
            guard start + batch.count == runs.count || (start + batch.count).isMultiple(of: Self.runsPerCursor) else {
                continue
            }
            cursor.open = open.sorted()
            cursor.recent = cursor.recent.filter { $0.value + 2 * Self.overlapMilliseconds >= cursor.newest }
            try self.file?.save(cursor)
        }
        cursor.listed = began
        try self.file?.save(cursor)
        outcome.open = open.count
        return outcome
    }

    /// The runs that the cursor has not passed, the oldest first, and for how long the mesh keeps such runs.
    private func list(after cursor: ExportCursor) async throws -> (
        runs: [(id: String, created: UInt64?, isOpen: Bool)], retentionSeconds: Int?
    ) {
        // The status and the version of an open run may still change.
        var filter = self.filter
        filter.status = nil
        filter.version = nil
        if cursor.newest > Self.overlapMilliseconds {
            filter.since = wallTime(max(cursor.since, cursor.newest - Self.overlapMilliseconds))
        }
        let path = filter.path("/v1/runs", [])
        var runs = [(id: String, created: UInt64?, isOpen: Bool)]()
        var position = String?.none
        var retentionSeconds = Int?.none
        repeat {
            let page = try await self.node.runs(at: path, after: position, limit: 500, isBrief: true)
            for run in page.runs {
                let created = try UsageQuery.time(run.created, named: "created", now: 0)
                if cursor.recent[run.id] != created { runs.append((run.id, created, !run.status.isFinal)) }
            }
            position = page.next
            retentionSeconds = page.retentionSeconds
        } while position != nil
        return (Array(runs.reversed()), retentionSeconds)
    }

    private struct Part: Sendable {
        var run: RunView
        var fields: JSONObject
        /// The JSON of its first `StepList`.
        var steps: [UInt8]
    }

    private struct Steps: Decodable {
        var steps: [RawJSON]
        var next: String?
    }

    /// Nil while the run is open.
    private func firstPart(of id: String) async throws -> Part? {
        let (run, bytes) = try await self.node.run(id, page: "last")
        guard run.status.isFinal else { return nil }
        var fields = try self.node.decode(JSONValue.self, from: bytes).object ?? [:]
        (fields["steps"], fields["page"]) = (nil, nil)
        let hasSteps = !run.steps.isEmpty || run.page?.count ?? 1 > 1
        return Part(
            run: run, fields: fields,
            steps: hasSteps ? try await self.steps(of: id, after: "0") : Array(#"{"steps":[]}"#.utf8))
    }

    private func steps(of id: String, after cursor: String) async throws -> [UInt8] {
        try await self.node.request("GET", NodeAPI.path(ofRun: id) + "/steps?after=\(cursor)", timeout: .seconds(120))
            .body
    }

    /// False if the filter leaves the run out. Only one answer of the node is in memory at a time.
    private func write(_ part: Part) async throws -> Bool {
        guard part.run.status.rawValue == self.filter.status ?? part.run.status.rawValue,
            part.run.version == self.filter.version ?? part.run.version
        else { return false }
        func emit(_ bytes: [UInt8]) throws {
            if let file = self.file { try file.write(bytes) } else { printRaw(bytes) }
        }
        var (bytes, page, isFirst) = (
            JSON.encode(JSONValue.object(part.fields)).dropLast() + #","steps":["#.utf8, part.steps, true
        )
        while true {
            let list = try self.node.decode(Steps.self, from: page)
            for step in list.steps {
                bytes += (exchange(&isFirst, with: false) ? [] : ",".utf8.map(\.self)) + step.bytes
            }
            guard let next = list.next else { break }
            try emit(Array(exchange(&bytes, with: [])))
            do { page = try await self.steps(of: part.run.id, after: next) } catch  where self.file == nil {
                throw CommandFailure("the last line is incomplete: \(error)", hint: "export again, best with --output")
            }
        }
        try emit(Array(bytes + "]}\n".utf8))
        return true
    }
}
