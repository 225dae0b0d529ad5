package import MeshAPI
package import MeshCore
internal import MeshRuns

/// A person's decision about a step that a retry cannot decide.
package enum Settlement: Sendable {
    case execute
    /// It has happened with this result.
    case result(JSONValue)

    /// A result travels in the command that copies it.
    static let resultBytesMax = 32 << 10
}

/// What a retry is asked to do.
package struct RetryRequest: Sendable {
    /// The step to fork from.
    package var from: String?
    package var acceptsChanges = false
    package var matchesByInput = false
    /// By the keys of their steps. The key of a child's step follows that of the child and a slash.
    package var settlements: [String: Settlement] = [:]
    /// The settlements, once they are bound to their steps.
    package var settled = SettledSteps()
    /// The run is a child that was undone, and starts from its beginning.
    package var restarts = false
    /// The run belongs to a run that was forked, and so do its children.
    package var borrowsChildren = false
    /// The run to fork is a completed child that was undone.
    package var isUndoneByAncestor = false

    package init(forkingFrom step: String? = nil, acceptsChanges: Bool = false) {
        self.from = step
        self.acceptsChanges = acceptsChanges
    }

    /// For the child in this slot.
    package func forChild(in slot: String) -> RetryRequest {
        var request = RetryRequest(acceptsChanges: self.acceptsChanges)
        request.matchesByInput = self.matchesByInput
        request.settled.rows = self.settled.rows.filter { $0.path?.first == slot }.map { row in
            var row = row
            row.path = row.path.flatMap { $0.count > 1 ? Array($0.dropFirst()) : nil }
            return row
        }
        return request
    }
}

/// Settlements as rows of a table, so that each binds to its step's name and input, and lasts until a step claims it.
package struct SettledSteps: Sendable {
    package var rows: [EarlierStep] = [] {
        didSet { self.slots = Set(self.rows.map { $0.path?.first ?? $0.slot }) }
    }
    private var slots: Set<String> = []

    /// Whether the step, or one of its child's, is settled.
    func concern(_ start: StepStart) -> Bool { self.slots.contains(start.effect) }

    /// A settlement of a step in the table changes that row. The others come first, so that they are found first.
    ///
    /// - Parameter rows: those of the run's own steps.
    func applied(to rows: [EarlierStep], and inherited: [EarlierStep]) -> [EarlierStep] {
        var table = rows + inherited
        guard !self.rows.isEmpty else { return table }
        var added: [EarlierStep] = []
        let keepsPlaces = rows.allSatisfy { $0.has(.inPlace) }
        let places = Dictionary(table.indices.filter { table[$0].path == nil }.map { (table[$0].slot, $0) }) { $1 }
        for var row in self.rows {
            if row.path == nil, let answered = row.start.facts?.claims.flatMap({ places[$0] }) {
                table[answered].set(.answered)
            }
            guard row.path == nil, let index = places[row.slot] else {
                // A failure that is repeated before the step may give its key to another.
                if row.path == nil, !keepsPlaces { row.set(.inPlace, false) }
                added.append(row)
                continue
            }
            row.start = table[index].start
            row.traits.formUnion(table[index].traits.intersection([.effect]))
            row.set(.inPlace, table[index].has(.inPlace))
            // The person says that the undo has happened, so the step needs a new idempotency key.
            if row.outcome == .failed, row.start.facts?.mayBeUndone == true { row.outcome = .undone }
            table[index] = row
        }
        return added + table
    }
}

/// A run with the indexes that let each of many settlements find its step in constant time.
package struct RunToSettle {
    package let run: RunHistory
    let undone: UndoneSteps
    private let steps: [RunHistory.Step]
    private let byKey: [String: TriedStep]
    /// The questions and children of the journal and of the table, by the keys, slots and calls that contain them.
    private var asking: [String: [RunHistory.Step]] = [:]

    package init(_ run: RunHistory) {
        self.run = run
        self.steps = run.orderedSteps.filter { $0.start.kind != .undo }
        self.undone = UndoneSteps(in: run)
        self.byKey = Dictionary(
            uniqueKeysWithValues: TriedStep.all(of: self.steps).flatMap { tried in
                tried.steps.map { ($0.start.key, tried) }
            })
        for step in self.steps + RetryPlan.rows(leftBy: run).map(\.step)
        where [.question, .agent].contains(step.start.kind) {
            let start = step.start
            let outer = StepKey.outerKeys(of: start.key).map { run.steps[$0]?.start.firstKey ?? $0 }
            let call = start.kind == .question ? start.call.map(Self.name) : nil
            for name in Set(outer + [start.effect, start.facts?.scope, call].compactMap(\.self)) {
                self.asking[name, default: []].append(step)
            }
        }
    }

    /// By the key of one of its tries, or by a name that no other step has.
    func step(named name: String) throws(MeshError) -> TriedStep {
        if let step = self.byKey[name] { return step }
        guard self.steps.contains(where: { $0.start.name == name }) else {
            throw MeshError(
                .invalidArgument, "the run has no step '\(name.prefix(64))'",
                hint: "'meshnode runs retry RUN --dry-run' lists the steps to settle")
        }
        let step = self.steps[try self.steps.position(of: name)]
        return self.byKey[step.start.key] ?? TriedStep.all(of: [step])[0]
    }

    /// The questions, and the children with their questions, that a settlement with this row decides.
    ///
    /// A result stands for all that the step would have asked. An execution uses the step's approvals a second time, but
    /// a child that is resumed or starts anew keeps to its own answers.
    package func steps(decidedBy row: EarlierStep) -> [RunHistory.Step] {
        let start = row.start
        let candidates = self.run.record.stall?.doubts?.first { $0.start.key == start.key }?.candidates ?? []
        let call = start.call.map(Self.name)
        // A step that has moved may have the key that is another step's slot.
        let place = start.kind == .agent ? nil : start.key
        let names = Set(candidates + [start.effect, place, call].compactMap(\.self))
        let steps = names.sorted().flatMap { self.asking[$0] ?? [] }
        guard row.outcome != .completed else { return steps }
        return steps.filter { $0.isConsent || $0.start.kind == .agent && (start.kind != .agent || start.once == true) }
    }

    private static func name(of call: CallLink) -> String { "\(call.step) \(call.index)" }
}

extension Settlement {
    /// The row for a step of this run. Throws unless the step can be settled.
    package func row(for key: String, in owner: RunToSettle) throws(MeshError) -> EarlierStep {
        let run = owner.run
        var row: EarlierStep
        if let doubt = run.record.stall?.doubt(named: key) {
            row = EarlierStep(start: doubt.start, outcome: .failed)
            row.start.slot = "\(doubt.start.key)@\(run.id.prefix(8))+"
            row.start.facts?.claims = self.answers(doubt, in: run) ? doubt.candidates.first : nil
            row.start.facts?.isProvisional = StepTable.showsInput(doubt.start) ? nil : true
        } else {
            let step = try owner.step(named: key)
            try Self.check(step, in: run, undone: owner.undone)
            row = EarlierStep(start: step.start, outcome: .failed)
            (row.start.copy, row.start.facts) = (nil, StepFacts())
            row.start.childCall = row.start.childCall.map { StepStart.Child(resuming: step.last.calledRun, like: $0) }
        }
        row.traits = [.settled, .inPlace]
        guard case .result(let value) = self else { return row }
        guard value.json.utf8.count <= Self.resultBytesMax, value.depth <= AgentLimits.valueDepthMax else {
            throw MeshError(.tooLarge, "the result of a settlement has at most \(Self.resultBytesMax >> 10) KiB")
        }
        // The node's own tools return text.
        let isText = row.start.kind == .tool && row.start.work == nil
        row.end = StepEnd(
            key: row.start.key, result: RawJSON(Secrets.redactor.redact(isText ? .string(value.text) : value)))
        row.outcome = .completed
        row.traits.formUnion([.keepsEnd, .effect])
        return row
    }

    /// Whether it stands for the only effect that the step could be.
    private func answers(_ doubt: Doubt, in run: RunHistory) -> Bool {
        guard case .result(let value) = self, doubt.count == 1 else { return doubt.cause?.isOfChild == true }
        // If that effect is another step after all, only its input could find it again.
        return StepTable.showsInput(doubt.start)
            || run.earlier.first { $0.slot == doubt.candidates.first }?.step.shownResult == value
    }

    private static func check(_ step: TriedStep, in run: RunHistory, undone: UndoneSteps) throws(MeshError) {
        guard step.start.mayTakeEffect, !step.key.hasSuffix(StepKey.classifierSuffix) else {
            throw MeshError(
                .invalidArgument, "step \(step.key) has no effect to settle",
                hint: "'meshnode runs retry \(run.id) --from \(step.key)' executes it again")
        }
        let isInDoubt = undone.isAround(step.last) || undone.isUnknown(step.last)
        guard !step.hasSucceeded || run.record.stall?.step == step.last.start.key || isInDoubt else {
            throw MeshError(
                .conflict, "step \(step.key) has completed, so there is nothing to settle",
                hint: "'meshnode runs retry \(run.id) --dry-run' lists the steps to settle")
        }
        if let outer = StepKey.outerKeys(of: step.key).compactMap({ run.steps[$0] }).first(where: {
            $0.hasSucceeded && $0.start.work != nil && !$0.start.kind.isDecision && !undone.isAround($0)
        }) {
            throw MeshError(
                .conflict, "step \(step.key) lies inside step \(outer.start.key), which has completed",
                hint: "'meshnode runs retry \(run.id) --from \(step.key)' executes both again")
        }
    }
}
