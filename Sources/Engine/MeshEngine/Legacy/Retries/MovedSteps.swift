internal import MeshAPI
internal import MeshRuns

/// Finds the `once` steps and children that a retry asks for under another key. A stored format, like `JournalEntry`.
///
/// A key counts the steps of its name, so it changes if the retry takes more or fewer of them before the step.
package struct MovedSteps: Codable, Sendable {
    /// Slots, by the digest of their step's name and input.
    private typealias Slots = [String: [String]]

    /// The earlier step with the name and input of one that has moved.
    struct Twin: Sendable {
        fileprivate var input: String
        var slot: String
        /// The retry has it in its journal, so the lineage does not say what it has begun.
        var isCopy: Bool
    }

    private static let lostSuffix = "~lost"

    /// The steps that must not take effect again. The copies in the retry's own journal are not stored.
    private var guarded: Slots
    /// The steps that have the input of a guarded one, and may execute again.
    private var free: Slots = [:]

    private enum CodingKeys: String, CodingKey { case guarded, free }

    /// Nil if there is nothing to guard.
    ///
    /// - Parameter guarded: the `once` steps that have begun, and the unkept children that may have begun one.
    package init?(of run: RunHistory, kept: [StepStart], unkept: [StepStart], guarded: [StepStart], undone: [StepStart])
    {
        self.guarded = run.record.lineage?.moved?.guarded ?? [:]
        self.guarded.merge(Self.slots(of: guarded)) { Set($0 + $1).sorted() }
        // A copy that has lost its key to another input gets a slot that no key matches, so it always counts as moved.
        let present = Self.slots(of: kept + unkept).mapValues(Set.init)
        for (input, slots) in Self.slots(of: run.spares.values.map(\.start).filter(Self.isGuardedCopy)) {
            let lost = slots.filter { present[input]?.contains($0) != true }
            self.guarded[input, default: []] += lost.map { $0 + Self.lostSuffix }.sorted()
        }
        for (input, slots) in Self.slots(of: kept + undone) {
            self.guarded[input]?.removeAll(where: Set(slots).contains)
        }
        // A step that has moved stands for its twin from now on.
        for twin in Self.twins(of: kept, in: run) {
            self.guarded[twin.input]?.removeAll { $0 == twin.slot || $0 == twin.slot + Self.lostSuffix }
        }
        self.guarded = self.guarded.filter { !$0.value.isEmpty }
        let copies = Self.slots(of: kept.filter(Self.isGuardedCopy))
        guard !self.guarded.isEmpty || !copies.isEmpty else { return nil }
        let others = Self.slots(of: unkept).merging(run.record.lineage?.moved?.free ?? [:], uniquingKeysWith: +)
        for (input, slots) in others where self.guarded[input] != nil || copies[input] != nil {
            let free = Set(slots).subtracting(self.guarded[input] ?? [])
            if !free.isEmpty { self.free[input] = free.sorted() }
        }
    }

    private static func twins(of steps: [StepStart], in run: RunHistory) -> [Twin] {
        guard var search = run.record.lineage?.moved.map({ Search($0, in: run) }) else { return [] }
        for step in run.orderedSteps { search.note(step.start, mayChangeTask: true, in: run) }
        return steps.compactMap { search.twins[$0.key] }
    }

    private static func isGuardedCopy(_ start: StepStart) -> Bool {
        start.copy != nil && start.copy != .exact && (start.once == true || start.kind == .agent)
    }

    /// Nil for a step whose input the node does not know.
    private static func input(of start: StepStart, digest hash: String?) -> String? {
        guard let step = EarlierSteps.Step(start), let hash, start.of == nil, case let item = step.item ?? "",
            hash != WorkerFrame.anyDigest || !item.isEmpty
        else { return nil }
        return String(digest(step.name, hash, item).prefix(12))
    }

    private static func slots(of steps: [StepStart]) -> Slots {
        steps.reduce(into: [:]) { slots, start in
            if let input = Self.input(of: start, digest: start.digest) {
                slots[input, default: []].append(start.effect)
            }
        }
    }

    /// Follows one attempt. Each guarded step answers for at most one step of the retry.
    struct Search: Sendable {
        /// The guarded steps that the function has not asked for, by input and branch.
        private var unasked: [String: [Substring: Set<String>]]
        /// All guarded and free steps.
        private let all: [String: [Substring: Set<String>]]
        private let copies: Set<String>
        /// By the keys of the steps that have moved.
        private(set) var twins: [String: Twin] = [:]

        init(_ steps: MovedSteps, in history: RunHistory) {
            let copies = Array(history.spares.values) + history.steps.values.filter { $0.start.copy == .resumed }
            let guarded = MovedSteps.slots(of: copies.map(\.start).filter(MovedSteps.isGuardedCopy))
                .merging(steps.guarded, uniquingKeysWith: +)
            self.copies = Set(copies.map(\.start.effect))
            self.unasked = guarded.mapValues(Self.byBranch)
            self.all = guarded.merging(steps.free, uniquingKeysWith: +).mapValues(Self.byBranch)
        }

        /// Call it for each step that the function asks for, once the step has its slot.
        ///
        /// - Parameter mayChangeTask: false if tasks may differ in something that the digest omits, such as a session.
        mutating func note(_ start: StepStart, mayChangeTask: Bool, in history: RunHistory) {
            let inputs = ([start.digest] + start.earlierDigests).compactMap { MovedSteps.input(of: start, digest: $0) }
            let own = StepKey.branch(of: start.effect)
            if let input = inputs.first(where: { self.all[$0]?[own]?.contains(start.effect) == true }) {
                self.unasked[input]?[own]?.remove(start.effect)
                return
            }
            guard history.steps[start.key]?.start.copy != .exact, self.twins[start.key] == nil else { return }
            for input in inputs {
                // If several tasks had this input, it does not tell their steps apart.
                guard let branches = self.all[input]?.keys,
                    let branch = mayChangeTask && branches.count == 1 ? branches.first : own,
                    let twin = self.unasked[input]?[branch]?.min()
                else { continue }
                self.unasked[input]?[branch]?.remove(twin)
                self.twins[start.key] = Twin(input: input, slot: twin, isCopy: self.copies.contains(twin))
                return
            }
        }

        private static func byBranch(_ slots: [String]) -> [Substring: Set<String>] {
            Dictionary(grouping: slots, by: StepKey.branch(of:)).mapValues(Set.init)
        }
    }
}
