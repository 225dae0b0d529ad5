internal import MeshRuns

/// Follows a retry through its copies, and knows which of them lose their positions when the paths part.
package struct RetryPath: Sendable {
    package typealias Parting = JournalEntry.Parting

    /// The copies that the function has not asked for.
    package private(set) var unreached: Set<String> = []
    /// Those of them, and the rows in place that have not failed, whose positions hold only until the paths part.
    private var provisional: Set<String> = []
    /// The keys of the failed and the settled rows with such a position.
    private var provisionalFailures: Set<String> = []
    /// For each key, the copies inside that step, with its further tries.
    private var inner: [String: [String]] = [:]
    /// The same, for the steps that execute again.
    private var optional: [String: [String]] = [:]
    /// The earlier runs took steps at the same time.
    package private(set) var isConcurrent = false

    package init(_ run: RunHistory) {
        for (key, step) in run.steps where step.isCopied {
            self.isConcurrent = self.isConcurrent || step.start.isBeside == true
            guard !step.isPinned, step.end != nil else { continue }
            if step.start.firstKey != key { self.inner[step.start.firstKey, default: []].append(key) }
            for outer in StepKey.outerKeys(of: key) { self.inner[outer, default: []].append(key) }
            if step.start.copy == .optional, !step.start.isNodes, let outer = StepKey.outerKeys(of: key).last {
                self.optional[outer, default: []].append(key)
            }
            self.unreached.insert(key)
            // The function never asks for what the node has recorded beside a model's step.
            if step.start.facts?.isProvisional == true, !step.start.isNodes { self.provisional.insert(key) }
        }
        for row in run.earlier where row.has(.inPlace) && row.path == nil {
            self.isConcurrent = self.isConcurrent || row.start.isBeside == true
            guard row.isProvisional, run.steps[row.start.key] == nil else { continue }
            if row.outcome == .completed && !row.has(.settled) || row.outcome == .undone {
                self.provisional.insert(row.start.key)
            } else {
                self.provisionalFailures.insert(row.start.key)
            }
        }
    }

    /// The function has not reached a step that it had asked for while a repeated failure was open, or after that.
    package var isBehind: Bool { !self.provisional.isEmpty }

    package var isOver: Bool { self.unreached.isEmpty }

    /// - Parameter withInner: the step gets its recorded end, so the function will not ask for the steps inside it.
    package mutating func reach(_ key: String, withInner: Bool) {
        let tries = (self.inner[key] ?? []).filter { withInner || !$0.hasPrefix(key + "/") }
        for each in [key] + tries {
            self.unreached.remove(each)
            self.provisional.remove(each)
            self.provisionalFailures.remove(each)
        }
    }

    package mutating func skip(prefix: String) {
        for key in self.unreached.filter({ $0.hasPrefix(prefix) }) { self.reach(key, withInner: false) }
    }

    /// Returns nil if nothing loses its position.
    ///
    /// - Parameters:
    ///   - key: of the step that has no place. Whatever was at this key, or inside it, was another step.
    ///   - isMismatch: an exact copy has differed, so no position holds any more.
    package mutating func part(at key: String?, isMismatch: Bool, table: StepTable) -> Parting? {
        var keys = self.provisional.union(self.provisionalFailures)
        if let key {
            keys.insert(key)
            // A step's function may take another path each time that it executes.
            for outer in StepKey.outerKeys(of: key) { keys.formUnion(self.optional.removeValue(forKey: outer) ?? []) }
        }
        if isMismatch {
            keys.formUnion(self.unreached)
            keys.formUnion(table.rows.filter { $0.has(.inPlace) }.map(\.start.key))
        }
        let copies = keys.union(keys.flatMap { self.inner[$0] ?? [] }).intersection(self.unreached)
        let rows = keys.compactMap(table.row(at:)).map { table.rows[$0].slot }
        self.unreached.subtract(copies)
        (self.provisional, self.provisionalFailures) = ([], [])
        return copies.isEmpty && rows.isEmpty ? nil : Parting(copies: copies.sorted(), rows: rows.sorted())
    }

    /// Likewise, for a step that takes only this key from the earlier path.
    package mutating func vacate(_ key: String) -> Parting? {
        let copies = (self.inner[key] ?? []).filter { $0.hasPrefix(key + "/") && self.unreached.contains($0) }
        for each in copies { self.reach(each, withInner: false) }
        return copies.isEmpty ? nil : Parting(copies: copies.sorted(), rows: [])
    }
}

extension JournalEntry {
    /// The copies and rows that lose their positions when a retry's path parts from the earlier one.
    package struct Parting: Codable, Sendable {
        /// Their keys. Each becomes a row of the table.
        package var copies: [String]
        /// Their slots.
        package var rows: [String]

        package init(copies: [String], rows: [String]) {
            self.copies = copies
            self.rows = rows
        }

        private enum CodingKeys: String, CodingKey { case copies, rows }
    }
}

extension EarlierStep {
    /// The rows of copies that have lost their positions. A replay would have given each its end.
    static func rows(ofMissed steps: [RunHistory.Step], in run: RunHistory) -> [EarlierStep] {
        TriedStep.all(of: steps.sorted { $0.index < $1.index }).filter { !$0.start.isBookkeeping }.map { step in
            var row = EarlierStep(step, in: run)
            row.set(.missed)
            row.set(.keepsEnd, step.last.end?.error != .canceled)
            // A failure may have had a fallback.
            if step.outcome == .failed, step.start.mayHaveFallback { row.set(.effect) }
            // The person who accepts changes expects that no completed step executes again.
            if step.start.copy == .loose, step.hasSucceeded, step.start.mayTakeEffect { row.set(.effect) }
            return row
        }
    }
}
