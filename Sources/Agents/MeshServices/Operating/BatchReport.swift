package import MeshAPI
internal import MeshCore
package import MeshEngine
package import MeshJournal
internal import MeshRuns
internal import MeshStore

/// Follows a batch to its end, and gives the outcome of each row. It reads each entry of the journal once.
package struct BatchReport: Sendable {
    package struct Progress: Codable, Sendable {
        package var total: Int
        package var completed = 0
        package var failed = 0
        package var usage = Usage()
        package var unpriced: Bool?
        /// What the oldest open row waits for, once no row has ended for a while.
        package var waiting: String?
    }

    private static let silenceMax = Duration.seconds(3)

    package private(set) var progress: Progress
    package private(set) var history: RunHistory
    private var reader: BatchRows.Reader
    private var changed = ContinuousClock.now
    private let service: AgentService

    package init(of id: String, in service: AgentService) async throws {
        guard let record = try await service.record(of: id) else { throw MeshError.noRun(id) }
        guard let rows = record.rows else {
            throw MeshError(.invalidArgument, "run \(id) is not a batch", hint: "'meshnode run --each' starts one")
        }
        self.progress = Progress(total: rows.count)
        self.history = RunHistory(id: id, record: record)
        self.service = service
        self.reader = try await rows.reader(through: service.actors)
    }

    package mutating func update() async throws {
        guard let page = try await self.service.actors.journal(of: self.history.id, from: self.history.count)
        else { throw MeshError.noRun(self.history.id) }
        self.history.record = page.record
        for entry in page.entries {
            self.history.apply(entry)
            guard case .ended(let end) = entry else { continue }
            if end.status == .completed {
                self.progress.completed += 1
            } else if end.status == .failed {
                self.progress.failed += 1
            }
            self.progress.usage = self.progress.usage + (end.usage ?? Usage())
            self.progress.unpriced = self.progress.unpriced ?? end.isUnpriced
            self.progress.waiting = nil
            self.changed = .now
        }
        guard .now - self.changed > Self.silenceMax else { return }
        self.changed = .now
        var run = self.history
        while let key = run.openSteps.first(where: { run.steps[$0]?.start.child != nil }),
            let child = try await self.service.find(run.steps[key]?.start.child ?? "", detail: .none)
        { run = child }
        guard let open = run.record.open, open.claim == nil || open.isThrottled, run.id != self.history.id else {
            return
        }
        await ProviderWaits.addOutage(to: &run.record, through: self.service.actors)
        self.progress.waiting = run.view.waitingFor.map { "run \(run.id) waits for \($0)" }
    }

    /// A row that the batch has not run to its end is canceled.
    package mutating func row(_ index: Int) async throws -> JSONValue {
        let row = try await self.reader.row(index)
        let step = self.history.steps[BatchRun.key(ofRow: index)]
        var fields: JSONObject = ["index": .integer(index)]
        fields["file"] = row.file.map(JSONValue.string)
        fields["input"] = Secrets.lastRedactor.redact(row.input)
        fields["status"] = .string((step?.end?.status ?? .canceled).rawValue)
        fields["output"] = step?.end?.result?.value ?? .null
        fields["error"] =
            (step?.end == nil ? self.history.end?.error : step?.end?.error).map { JSONValue(encoding: $0) } ?? .null
        fields["run"] = step?.calledRun.map(JSONValue.string) ?? .null
        return .object(fields)
    }
}

extension StepEnd {
    fileprivate var status: RunStatus {
        self.error.map { $0 == .canceled || $0.has(.childCanceled) ? .canceled : .failed } ?? .completed
    }
}
