public import MeshAPI
public import MeshRuns
internal import MeshStore
internal import MeshWorkers

/// What the first entries of a run's journal say, together with the latest record that was read.
public struct RunHistory: Sendable {
    package struct Step: Sendable {
        @Boxed package var start: StepStart
        /// The index of `start` in the journal.
        package var index: Int
        package var attempt: AttemptStart?
        @Boxed package var end: StepEnd? = nil
        /// The index of its first end in the journal.
        package var position: Int?
        /// The first end of a wait whose signal was given back. The function may have seen it.
        @Boxed package var received: StepEnd? = nil
        /// Also those of an attempt that was interrupted.
        package var writes: [NetworkWrite] = []

        package var node: String { self.start.node ?? self.start.ranOn ?? self.attempt?.node ?? "" }
    }

    package let id: String
    @Boxed package var record: RunRecord
    /// How many entries were applied.
    package private(set) var count = 0
    package private(set) var input = JSONValue.null
    package private(set) var variables: [String: JSONValue] = [:]
    package private(set) var attempt: AttemptStart?
    package private(set) var steps: [String: Step] = [:]
    /// The last try of each spare step, by its effect. It stays when another step takes its key.
    private(set) var spares: [String: Step] = [:]
    /// The copies with network writes that changed code need not ask for. They stay here if another step takes their key.
    private(set) var uncertainWriters: [String: Step] = [:]
    /// The keys of the steps that are in progress.
    package private(set) var openSteps: [String] = []
    /// The keys of the steps that have ended, by position.
    package private(set) var endedKeys: [String] = []
    /// The rows of a retry's table, whether or not a step has claimed them.
    package private(set) var earlier: [EarlierStep] = []
    /// The indexes of those that are in place, by their slots.
    private var placedRows: [String: [Int]] = [:]
    package private(set) var notes: [ReplayNote] = []
    private(set) var guess = CallGuess()
    /// Those that are open, and all that were ever asked.
    package private(set) var questions: [Question] = []
    package private(set) var asked: [String: Question] = [:]
    @Boxed package private(set) var end: RunEnd?

    package let concealment: Concealment?
    package var isForBrowser = false
    /// Entries were skipped, so the record's summary stands in for what they would add up to.
    package private(set) var isPartial = false

    package init(id: String, record: RunRecord, concealment: Concealment? = nil) {
        self.id = id
        self.concealment = concealment
        self.record = concealment?.applied(to: record) ?? record
        if concealment == nil { for row in record.lineage?.outline?.rows ?? [] { self.add(row) } }
    }

    package mutating func update(_ record: RunRecord) { self.record = self.concealment?.applied(to: record) ?? record }

    private func shown(_ entry: JournalEntry) -> JournalEntry {
        let entry = self.isForBrowser ? entry.forBrowser(in: self) : entry
        return self.concealment?.applied(to: entry, in: self) ?? entry
    }

    /// The next entry has this index. It needs a record with a summary.
    package mutating func skip(to index: Int) {
        self.count = index
        self.isPartial = true
        guard let number = self.record.summary?.attempt else { return }
        let node = self.record.summary?.moves?.last { $0.index < index }?.node ?? self.attempt?.node
        self.attempt = AttemptStart(number: number, host: "", node: node ?? "")
    }

    /// Gives an end that `isAbridged` its values back.
    package mutating func restore(_ end: StepEnd) {
        if case .ended(let end) = self.shown(.ended(end)) { self.steps[end.key]?.end = end }
    }

    package mutating func apply(_ entry: JournalEntry) {
        switch self.shown(entry) {
        case .accepted(let input, let variables, _):
            self.input = input.value
            self.variables = variables?.value.object?.dictionary ?? [:]
        case .attempt(let attempt):
            self.attempt = attempt
            self.openSteps = self.openSteps.filter { self.steps[$0]?.start.isWait == true }
        case .began(let start) where start.key == ReplayNote.key: break
        case .ended(let end) where end.key == ReplayNote.key: self.notes.append(ReplayNote(end: end, index: self.count))
        case .began(var start):
            start.call = self.call(servedBy: start)
            // The step takes over a copy from another key, which must not be undone a second time.
            if self.attempt != nil, let slot = start.slot, let key = self.spares[slot]?.start.key,
                self.steps[key]?.isSpare == true
            {
                self.forget(key)
            }
            let writes = self.steps[start.key].flatMap { $0.end == nil ? $0.writes : nil } ?? []
            self.steps[start.key] = Step(start: start, index: self.count, attempt: self.attempt, writes: writes)
            self.openSteps.append(start.key)
        case .ended(let end):
            if let first = self.steps[end.key]?.end {
                self.steps[end.key]?.received = first
            } else {
                self.steps[end.key]?.position = self.count
                self.endedKeys.append(end.key)
            }
            self.steps[end.key]?.end = end
            if self.attempt == nil, self.record.lineage?.hasTable != true, let step = self.steps[end.key], step.isSpare
            {
                self.spares[step.start.effect] = step
            }
            self.openSteps.removeAll { $0 == end.key }
            // The keys of a chat's calls are counted from its start.
            if !self.isPartial, let step = self.steps[end.key], step.start.kind == .model,
                self.isWorkersChat(step.start)
            {
                let steps = self.steps
                self.guess.note(step, among: steps)
            }
        case .wrote(let key, let write):
            self.steps[key]?.writes.add(write)
            self.steps[key]?.start.markOnce()
            if let step = self.steps[key], step.start.copy == .optional || step.start.copy == .loose {
                self.uncertainWriters[key] = step
            }
        case .asked(let question):
            self.questions.append(question)
            self.asked[question.id] = question
        case .settled(let ids): self.questions.removeAll { ids.contains($0.id) }
        case .earlier(var row):
            row.position = self.count
            // Only a retry reads the rows, and it reads the whole journal.
            if self.concealment == nil, !self.isForBrowser { self.add(row) }
        case .parted(let parting): self.part(parting)
        case .finished(let end):
            self.end = end
            self.openSteps = []
            self.questions = []
        }
        self.count += 1
    }

    /// Returns the copies that have become rows. A repeat changes nothing.
    @discardableResult
    package mutating func part(_ parting: JournalEntry.Parting) -> [EarlierStep] {
        for index in parting.rows.flatMap({ self.placedRows.removeValue(forKey: $0) ?? [] }) {
            self.earlier[index].set(.inPlace, false)
        }
        let copies = parting.copies.compactMap { self.steps[$0] }.filter(\.isCopied)
        let rows = EarlierStep.rows(ofMissed: copies, in: self)
        for step in copies { self.steps[step.start.key] = nil }
        for row in rows { self.add(row) }
        return rows
    }

    private mutating func add(_ row: EarlierStep) {
        if row.has(.inPlace) { self.placedRows[row.slot, default: []].append(self.earlier.count) }
        self.earlier.append(row)
    }

    /// The step will be executed anew.
    package mutating func forget(_ key: String) { self.steps[key] = nil }

    /// The completed copies whose keys other steps have taken, and that the function has not asked for elsewhere.
    package var displaced: [Step] {
        let effects = Set(self.steps.values.map(\.start.effect))
        return self.spares.values.filter { $0.hasEffect && !effects.contains($0.start.effect) }.sorted {
            $0.index < $1.index
        }
    }

    /// In the order in which they began.
    package var orderedSteps: [Step] { self.steps.values.sorted { $0.index < $1.index } }

    package func question(at key: String) -> Question? { self.asked[Question.id(at: key, of: self.id)] }

    /// The recorded result and text of a step that has ended.
    public func outcome(of key: String) -> (result: JSONValue?, text: String?) {
        (self.steps[key]?.end?.result?.value, self.steps[key]?.end?.text)
    }

    public var agent: String { self.record.agent }

    /// The run's duration, once it has ended.
    public var milliseconds: Int? { self.end.map { Int(clamping: $0.at - min($0.at, self.record.created)) } }

    /// The events after this cursor are what has happened since, and the chunks of the steps that were in progress.
    public var eventCursor: String {
        var cursor = EventCursor()
        cursor[self.id].entries = self.count
        return cursor.text
    }

    public var status: RunStatus {
        self.end?.status ?? (self.attempt == nil ? .pending : self.questions.isEmpty ? .running : .inputRequired)
    }

    package var output: JSONValue? {
        guard let step = self.end?.outputStep.flatMap({ self.steps[$0] }) else { return self.end?.output?.value }
        return ChunkText.output(step.end?.text ?? "", values: step.start.values == true)
    }

    package var outputNote: JSONValue? { self.end?.exact?.value }

    public var view: RunView {
        let view = self.view(ofStepsIn: 0..<Int.max)
        return view.rows == nil ? view : view.abridged(to: BatchRows.shownStepsMax)
    }

    /// With only the steps that begin in these entries.
    package func view(ofStepsIn range: Range<Int>) -> RunView {
        let ordered = self.orderedSteps
        let steps = ordered.filter { range.contains($0.index) }.map(self.view)
        var view = RunView(
            id: self.id, agent: self.record.agent, session: self.record.session, owner: self.record.owner,
            status: self.status, input: self.record.redactor.redact(self.input), output: self.output,
            error: self.end?.error, usage: ordered.reduce(Usage()) { $0 + ($1.end?.usage ?? Usage()) },
            attempts: self.attempt?.number ?? 0,
            parent: self.record.parent?.run, question: self.questions.first?.shown,
            questions: self.questions.map(\.shown), steps: steps,
            created: wallTime(self.record.created),
            ended: self.end.map { wallTime($0.at) }, waitingFor: self.end == nil ? WaitingText(run: self).text : nil,
            traceID: self.record.trace?.id)
        let tags = self.record.tags
        let lineage = self.record.lineage
        let open = self.end == nil ? self.record.open : nil
        view.labels = tags?.labels ?? [:]
        view.priority = tags?.priority ?? 0
        view.user = tags?.user
        view.ticket = self.ticket
        view.actor = self.record.actor
        view.deploy = self.record.release.map { $0.project + "@" + $0.version }
        view.version = (open?.stall == nil ? open?.claim?.code ?? self.record.code : self.record.code)?.name
        view.stalled = open == nil ? nil : self.record.stall?.withoutValues
        view.waitReason = open == nil ? nil : WaitReason(of: self.record)?.rawValue
        view.forkedFrom = lineage?.forkedFrom
        view.continuedFrom = lineage?.continuedFrom
        if self.status == .completed { view.continuedAs = lineage?.next }
        if view.continuedAs != nil, lineage?.origin == nil { view.latest = lineage?.successor }
        if self.status == .failed || self.status == .canceled { view.retriedAs = lineage?.next }
        view.joined = self.record.joined
        view.undoing = open?.undoing.map { _ in true }
        view.unpriced = ordered.lazy.compactMap { $0.end?.isUnpriced }.first
        view.children = ChildCounts(of: self)
        if self.attempt != nil { view.progress = self.record.reported?.value }
        self.addFindings(to: &view)
        view.withheld = self.concealment == .values ? true : nil
        if self.isForBrowser {
            view.waitingFor = nil
            view.stalled = nil
            view.warnings = nil
        }
        view.rows = self.record.rows?.count
        guard self.isPartial, let summary = self.record.summary else { return view }
        view.usage = summary.end?.usage ?? self.record.open.map { summary.usage(of: $0.costs) } ?? Usage()
        view.unpriced = summary.end?.isUnpriced ?? self.record.open?.costs.isUnpriced
        view.children = summary.children ?? ChildCounts()
        view.attempts = summary.attempt ?? 0
        return view
    }

    package func view(of step: Step) -> StepView {
        let question = step.start.kind == .question ? self.question(at: step.start.key)?.shown : nil
        let answer = question.flatMap { _ in step.end?.result }.flatMap {
            try? JSON.decode(Answer.self, from: $0.bytes)
        }
        let writes = step.writes.map { WriteView($0, isInProgress: self.openSteps.contains(step.start.key)) }
        // A step that was in progress when the run ended is never recorded.
        return StepView(
            key: step.start.key, kind: step.start.kind.rawValue, name: step.start.name, arguments: step.start.arguments,
            node: step.node,
            started: wallTime(step.start.at), ended: (step.end?.at ?? self.end?.at).map(wallTime),
            usage: step.end?.usage ?? Usage(), unpriced: step.end?.isUnpriced, child: step.start.child,
            error: step.end == nil && self.end != nil ? .canceled : step.end?.error, question: question, answer: answer,
            truncated: step.end?.isTruncated, warnings: step.end?.warnings,
            copied: step.start.copy.map { _ in true }, call: step.start.call, writes: writes.isEmpty ? nil : writes,
            network: step.end?.network)
    }

    /// In seconds since 1970.
    package var createdAt: Int { Int(clamping: self.record.created / 1_000) }
    /// When its status last changed. A run of the slot index has only the times of its start, its steps and its end.
    package var changed: UInt64 {
        self.record.changed ?? self.end?.at ?? self.steps.values.map { $0.end?.at ?? $0.start.at }.max()
            ?? self.record.created
    }
}
