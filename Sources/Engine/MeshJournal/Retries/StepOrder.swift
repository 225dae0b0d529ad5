internal import MeshRuns

/// The order in which a function has asked for the steps of a run.
///
/// The journal of a retry does not show it: the copies come first, although the function may have executed other steps
/// between them. So each copy has a rank, and a step that executes gets the rank of the copy before it.
package struct StepOrder {
    /// Follows an attempt through the copies of its retry.
    package struct Progress: Sendable {
        /// The highest rank that was reached in each branch, including the branches inside it.
        private var highest: [String: Int] = [:]
        /// Likewise, the rank of its first copy.
        private var lowest: [String: Int] = [:]

        package init(in run: RunHistory) {
            for (key, step) in run.steps where step.isCopied {
                guard let rank = step.start.facts?.rank else { continue }
                for branch in Self.branches(of: key) { self.lowest[branch] = min(self.lowest[branch] ?? rank, rank) }
            }
        }

        /// Call it for each step that the function asks for. Returns the step's rank, unless no copy has one.
        package mutating func note(_ key: String, recordedRank: Int?) -> Int? {
            guard !self.lowest.isEmpty else { return nil }
            let branches = Self.branches(of: key)
            let rank = recordedRank ?? self.rank(ofNewStepIn: branches)
            for branch in branches { self.highest[branch] = max(self.highest[branch] ?? 0, rank) }
            return rank
        }

        /// The first step of a task precedes that task's copies, however far the other tasks have got.
        private func rank(ofNewStepIn branches: [String]) -> Int {
            let reached = branches.compactMap { self.highest[$0] }.last ?? 0
            let ahead = branches.filter { self.highest[$0] == nil }.compactMap { self.lowest[$0] }
            return min(reached, (ahead.min() ?? .max) - 1)
        }

        /// The outermost comes first.
        private static func branches(of key: String) -> [String] { [""] + StepKey.outerKeys(of: key) }
    }

    private var ranks: [String: Int] = [:]

    init(of steps: [RunHistory.Step], in run: RunHistory) {
        func place(of step: RunHistory.Step) -> (rank: Int, index: Int) {
            // What the node records by itself has no rank, and belongs to the step around it.
            let keys = StepKey.outerKeys(of: step.start.key) + [step.start.firstKey]
            return (keys.compactMap { run.steps[$0]?.start.facts?.rank }.last ?? .max, step.index)
        }
        let ordered = steps.map { (key: $0.start.key, place: place(of: $0)) }.sorted { $0.place < $1.place }
        for (offset, step) in ordered.enumerated() { self.ranks[step.key] = offset + 1 }
    }

    /// For its copy in the next retry.
    func rank(of step: RunHistory.Step) -> Int { self.ranks[step.start.key] ?? 0 }

    /// Whether the step has begun no earlier than the other one.
    func hasBegun(_ step: RunHistory.Step, since other: RunHistory.Step) -> Bool {
        let isLater = self.rank(of: step) >= self.rank(of: other)
        // A short step enters the journal only when it ends, so turns are more exact among the steps of one run.
        guard isLater == (step.index >= other.index), let turn = step.start.turn, let otherTurn = other.start.turn
        else { return isLater }
        return turn >= otherTurn
    }
}
