internal import MeshAPI
internal import MeshRuns

/// What a retry needs to recognize steps by their inputs. A stored format, like `JournalEntry`.
///
/// Concurrent tasks may divide their items differently in a retry, so a step's key no longer identifies its effect.
package struct EarlierSteps: Codable, Sendable {
    struct Step: Codable, Sendable {
        /// See `StepStart.slot`.
        var slot: String
        var name: String
        var digest: String
        var item: String?

        /// Nil for a step that is known only by its key, such as one that a library takes.
        init?(_ start: StepStart) {
            guard [.step, .agent, .actor].contains(start.kind) && start.digest != nil || start.isSwiftStep,
                StepKey.isPlain(StepKey.branch(of: start.key))
            else { return nil }
            self.slot = start.effect
            self.name = "\(start.kind.rawValue) \(start.name ?? "")"
            self.digest = start.digest ?? WorkerFrame.anyDigest
            self.item = start.isSwiftStep ? "" : start.item
        }

        private enum CodingKeys: String, CodingKey { case slot, name, digest, item }
    }

    /// Several steps of one name whose digests may not show their items.
    struct Pool: Codable, Sendable {
        /// Their `item` does not tell them apart either.
        var isBlind: Bool
        /// Several tasks took them in a loop, and the run went on beyond a step that is not kept.
        var isShuffled: Bool
        var hasUniqueDigests: Bool

        private enum CodingKeys: String, CodingKey { case isBlind, isShuffled, hasUniqueDigests }
    }

    /// Those that may have taken effect, and are not in the retry's journal.
    var unkept: [Step]
    /// The names that had several inputs. Under another name, a closure may hide what a step is about.
    var distinct: [String]
    var pools: [String: Pool]?
    /// A step that cannot be recognized goes by its key, with a warning instead of a stall.
    package var acceptsDoubt: Bool?

    private enum CodingKeys: String, CodingKey { case unkept, distinct, pools, acceptsDoubt }

    /// Nil if the steps that the retry need not replay exactly were sequential.
    package init?(of run: RunHistory, kept: [StepStart], unkept: [StepStart], undone: [String], isFork: Bool) {
        let inherited = run.record.lineage?.steps
        let free = unkept + kept.filter { $0.copy != .exact }
        let branches = Set(free.filter { Step($0) != nil }.map { StepKey.branch(of: $0.key) })
        guard inherited != nil || branches.count > 1 || free.contains(where: { $0.isBeside == true }) else {
            return nil
        }
        let all = (inherited?.unkept ?? []) + (run.spares.values.map(\.start) + kept + unkept).compactMap(Step.init)
        // A step that had ended before the concurrent ones keeps its key, whatever its input.
        let first =
            free.filter { $0.isBeside == true || $0.key.contains("/") }.compactMap { run.steps[$0.key]?.index }.min()
            ?? 0
        let sequential = unkept.filter { $0.slot == nil && (run.steps[$0.key]?.position ?? .max) < first }
        var seen = Set((kept + sequential).map(\.effect) + undone)
        self.unkept = isFork ? [] : all.filter { seen.insert($0.slot).inserted }
        seen = []
        let hiding = Dictionary(grouping: all.filter { $0.item != nil && seen.insert($0.slot).inserted }, by: \.name)
        let late = Self.names(in: run, after: unkept)
        self.pools = hiding.filter { $0.value.count > 1 }.mapValues { steps in
            let tasks = Dictionary(grouping: steps) { StepKey.branch(of: $0.slot) }.values
            let name = steps[0].name
            let items = Set(steps.map(\.item)).count
            return Pool(
                isBlind: items == 1 || tasks.reduce(0) { $0 + Set($1.map(\.item)).count } > items,
                isShuffled: inherited?.pools?[name]?.isShuffled == true
                    || late.contains(name) && (2..<steps.count).contains(tasks.count),
                hasUniqueDigests: Set(steps.map(\.digest)).subtracting([WorkerFrame.anyDigest]).count == steps.count)
        }
        let known = all.filter { $0.digest != WorkerFrame.anyDigest }
        let names = Dictionary(grouping: known, by: \.name).filter { Set($0.value.map(\.digest)).count > 1 }.keys
        self.distinct = Set(names).union(inherited?.distinct ?? []).sorted()
    }

    /// The names of the steps that ended with or after the first unkept one. None unless a task has taken a further
    /// step since.
    private static func names(in run: RunHistory, after unkept: [StepStart]) -> Set<String> {
        let gap = unkept.compactMap { run.steps[$0.key]?.position }.min() ?? .max
        let late = run.steps.values.filter { $0.position ?? .max >= gap }.map(\.start).filter {
            $0.of == nil && !$0.key.hasSuffix("~wait") && ![.undo, .body].contains($0.kind)
        }
        return Set(late.map { StepKey.branch(of: $0.key) }).count < late.count
            ? Set(late.compactMap(Step.init).map(\.name)) : []
    }
}
