internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshStore

// What a run actor reports: its usage to the ledger, and its end and its waits to the node's `Telemetry`.
extension RunMachine {
    /// A run that has used so many models reports them at once, so that its record stays small.
    private static let unreportedMax = 16

    /// Counts one of the run's own steps. A child reports its usage itself.
    mutating func addUnreported(_ usage: Usage, model: String?, isUnpriced: Bool?) {
        var rows = self.record.open?.costs.unreported ?? []
        let key = self.record.tags?.payer?.id ?? self.record.owner
        var row = UsageRow(agent: self.record.agent, model: model, key: key, usage: usage)
        row.namespace = self.record.tags?.namespace
        row.unpriced = isUnpriced
        if let index = rows.firstIndex(where: { $0.model == model }) {
            rows[index].add(row)
        } else {
            rows.append(row)
        }
        self.record.open?.costs.unreported = rows
        if rows.count >= Self.unreportedMax { self.reportUsage() }
    }

    /// The message commits with the turn that forgets the rows, so the ledger gets them exactly once.
    mutating func reportUsage() {
        guard let rows = self.record.open?.costs.unreported else { return }
        self.record.open?.costs.unreported = nil
        guard !self.settings.isEphemeral else { return self.report(.usage(rows)) }
        let hour = UsageHour(milliseconds: self.turn.now)
        let placement = self.host.placement
        let ledger = hour.ledger(in: placement.partition(of: self.turn.path), of: placement)
        self.turn.tell(ledger, UsageActor.Command.add(rows, hour: hour.ofDay, batch: nil))
    }

    /// Before the run is closed.
    mutating func reportEnd(_ end: RunEnd, usage: Usage) {
        self.reportUsage()
        for key in (self.record.open?.waits.starts ?? [:]).keys.sorted() {
            self.reportWait(StepEnd(key: key, error: .canceled))
        }
        let record = self.record
        let now = self.turn.now
        self.report(.run(agent: record.agent, status: end.status, milliseconds: now - min(now, record.created)))
        let name = "invoke_agent " + record.agent
        guard var span = Span(run: self.turn.runID, record, name: name, start: record.created, end: now) else { return }
        let withContent = self.host.capturesContent
        span.describeRun(record, end, usage: usage)
        span.set(end.error, withContent: withContent)
        if withContent {
            span.set(
                input: self.input.map { [ChatMessage(.user, $0.text)] },
                output: end.output.map { ChatMessage(.assistant, $0.value.text) }, finishReason: "stop")
        }
        self.report(.span(span))
    }

    /// A wait has begun. A child has a span of its own.
    mutating func noteWait(_ step: StepStart) {
        guard step.child == nil, let trace = self.record.trace, trace.isSampled, trace.span != nil else { return }
        var starts = self.record.open?.waits.starts ?? [:]
        starts[step.key] = self.turn.now
        self.record.open?.waits.starts = starts
    }

    /// Before the question is settled.
    mutating func reportWait(_ step: StepEnd, isOfActor: Bool = false) {
        guard let start = self.record.open?.waits.starts?.removeValue(forKey: step.key) else { return }
        let run = self.turn.runID
        let now = self.turn.now
        let isQuestion = self.record.open?.questions?.contains(Question.id(at: step.key, of: run)) == true
        let kind = isQuestion ? "question" : isOfActor ? "actor" : "sleep"
        guard var span = Span(run: run, self.record, step: step.key, name: kind, start: start, end: now) else { return }
        span.set("meshnode.step.kind", kind)
        span.set(ofStep: step.error, withContent: false)
        self.report(.span(span))
    }

    private mutating func report(_ report: RunReport) {
        if let notice = self.host.notice(of: report) { self.turn.answer.notices.append(notice) }
    }

    /// Nil if it is stored as a blob.
    private var input: JSONValue? {
        guard case .accepted(let input, _, nil)? = try? self.turn.load(SegmentedLog.key(0), as: JournalEntry.self)
        else { return nil }
        return input.value
    }
}
