internal import MeshAPI
internal import MeshRuns

/// The effects of a child that has not completed, without their values. A stored format, like `JournalEntry`.
///
/// The parent's step keeps it. If the child has expired when a retry calls it again, the child starts from its beginning
/// with these rows as its table. So no effect gets another's idempotency key, even if the code or the data have changed.
package struct ChildOutline: Codable, Sendable {
    /// The record of the new child has it, and every turn decodes that.
    private static let bytesMax = 16 << 10

    var rows: [EarlierStep] = []
    /// What its idempotency keys were made of. Nil if the child's steps have no facts, which leaves no rows.
    package var identity: String?
    /// The ids that the inputs of its steps may contain, the first one first.
    var runs: [String] = []

    package init() {}

    private enum CodingKeys: String, CodingKey { case rows, identity, runs }

    /// Gives the new child the table, and the idempotency keys that its rows stand for.
    package func apply(to lineage: inout Lineage) {
        guard let identity = self.identity else { return }
        (lineage.identity, lineage.earlier) = (identity, self.runs)
        lineage.hasTable = true
        lineage.outline = self
    }
}

extension ChildOutline {
    /// Nil if a new start could repeat or lose an effect in spite of the rows, or if they are too large.
    package init?(of run: RunHistory, inCurrentFormats: Bool = true) {
        // Such a run may have reacted to a failure that a new start would not meet.
        let hasDetour = run.steps.values.contains {
            $0.start.slot != nil || $0.start.facts?.saw != nil && !$0.start.isBookkeeping
        }
        var request = RetryRequest()
        request.restarts = true
        let lineage = run.record.lineage
        guard !hasDetour, lineage?.followsContinuation != true, let table = try? RetryPlan(run, request).table,
            !table.contains(where: { $0.has(.settled) })
        else { return nil }
        self.rows = table.filter(Self.isNeeded).map(Self.withoutValues)
        for index in self.rows.indices where !inCurrentFormats {
            guard !self.rows[index].needsCurrentFormats else { return nil }
            self.rows[index].start.facts?.dropCurrentFormats()
        }
        self.identity = run.record.identity(of: run.id)
        self.runs = (lineage?.earlier ?? []).prefix(Lineage.earlierMax - 1) + [run.id]
        guard JSON.encode(self).count <= Self.bytesMax else { return nil }
    }

    /// A step that has not completed may have sent its idempotency key, which no other step may get.
    private static func isNeeded(_ row: EarlierStep) -> Bool {
        row.has(.effect) || row.has(.draws) || row.start.mayTakeEffect && row.outcome != .completed
    }

    /// No row keeps its position, since the new child reads all of its data again.
    private static func withoutValues(_ row: EarlierStep) -> EarlierStep {
        var bare = EarlierStep(start: row.start, outcome: row.has(.effect) ? .unknown : row.outcome)
        bare.traits = row.traits.intersection([.effect, .once, .draws, .answered])
        (bare.start.arguments, bare.start.guardrails) = (nil, nil)
        bare.start.work?.purpose?.arguments = nil
        if row.has(.once) { bare.start.facts?.requests = nil }
        return bare
    }
}

extension StepFacts {
    /// Whether the earlier child of the step may start from its beginning if it has expired.
    package var allowsNewChild: Bool { self.hadEffect != true || self.outline != nil }
}
