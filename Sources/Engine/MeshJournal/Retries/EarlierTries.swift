internal import MeshAPI
internal import MeshRuns

/// Recognizes the steps inside a step's later try among those of its earlier tries (docs/reference/retries.md).
///
/// A recognized step takes the slot of the earlier one. So it has the same idempotency key, and the steps inside it are
/// recognized in turn. Everything is derived from the journal, and lasts for one attempt.
package struct EarlierTries: Sendable {
    package enum Verdict: Sendable {
        /// It gets the end of this step.
        case kept(EarlierStep)
        /// It executes in the slot of this step. A child is resumed.
        case again(EarlierStep)
        /// It must not execute twice, and this step may have taken effect.
        case outcomeUnknown(EarlierStep)
        /// It must not execute twice, and could be the completed step with this key.
        case unsettled(String)
    }

    /// The latest execution in one slot.
    private struct Entry: Sendable {
        var row: EarlierStep
        /// Its input. If that is hidden, the slot of the outcome after which the function has asked for it.
        var input: String
        /// The keys of the failures that a step of its name had seen before it succeeded in this slot.
        var saw: [String]
    }

    /// One execution of the function of a step that has had earlier tries, or that lies inside such a step.
    private struct Execution: Sendable {
        var slot: String
        /// The slots of the steps that it has asked for.
        var taken: Set<String> = []
    }

    private var executions: [String: Execution] = [:]
    /// In order, by the slot of the step around them, and then by their kind and name.
    private var entries: [String: [String: [Entry]]] = [:]
    /// The slots of the steps inside the executions, by their keys.
    private var slots: [String: String] = [:]

    package init() {}

    package func slot(at key: String) -> String? { self.slots[key] }

    /// The function of this step is called again. `run` must have the ends of its earlier tries.
    package mutating func beginTry(at key: String, slot: String, in run: RunHistory) {
        self.executions[key] = Execution(slot: slot)
        let prefix = key.prefix { $0 != "#" }
        let steps = run.steps.values.filter {
            $0.start.key.hasPrefix(prefix) && $0.start.mayTakeEffect && $0.start.facts?.isKept != true
                && $0.start.facts?.isRead != true
        }
        // A short step enters the journal when it ends, so only its turn tells when the function asked for it.
        let all = TriedStep.all(of: steps.sorted { $0.index < $1.index }).sorted {
            ($0.start.turn ?? 0, $0.first.index) < ($1.start.turn ?? 0, $1.first.index)
        }
        var found: [String: [String: [Entry]]] = [:]
        var places: [String: Int] = [:]
        for step in all {
            let start = step.start
            let outer = StepKey.outerKeys(of: start.key).last { $0 == key || run.steps[$0]?.start.hasFunction == true }
            guard let outer else { continue }
            let scope = outer == key ? slot : run.steps[outer]?.start.effect ?? outer
            let input = Self.input(of: start, inside: outer, slot: scope) { run.steps[$0]?.start.effect }
            let saw = step.hasSucceeded ? start.facts?.saw ?? [] : []
            let entry = Entry(row: EarlierStep(step, in: run), input: input, saw: saw)
            let (name, place) = (Self.name(of: start), "\(scope) \(Self.name(of: start)) \(start.effect)")
            if let index = places[place] {
                found[scope]?[name]?[index] = entry
            } else {
                places[place] = found[scope]?[name]?.count ?? 0
                found[scope, default: [:]][name, default: []].append(entry)
            }
        }
        self.entries.merge(found) { $1 }
    }

    /// Call it for each step that the function asks for, once the step has its slot.
    package mutating func note(_ start: StepStart) {
        guard let outer = self.execution(around: start.key) else { return }
        self.executions[outer]?.taken.insert(start.effect)
        self.slots[start.key] = start.effect
        if start.hasFunction, self.executions[start.key] == nil {
            self.executions[start.key] = Execution(slot: start.effect)
        }
    }

    /// Nil if the step is new. It must be a first try that the journal does not have.
    package func verdict(for start: StepStart, isOnce: Bool) -> Verdict? {
        guard start.mayTakeEffect, start.facts?.isRead != true, let outer = self.execution(around: start.key),
            let execution = self.executions[outer], let all = self.entries[execution.slot]?[Self.name(of: start)]
        else { return nil }
        let left = all.filter { !execution.taken.contains($0.row.slot) }
        let input = Self.input(of: start, inside: outer, slot: execution.slot) { self.slots[$0] }
        guard let row = Self.find(start, input: input, among: left, of: all) else {
            // A call of an actor with other arguments is another request.
            guard isOnce, !start.isActorCall else { return nil }
            return left.first { $0.row.has(.effect) }.map { .unsettled($0.row.start.key) }
        }
        let isGuarded = isOnce || row.has(.once)
        switch row.outcome {
        case .completed where row.has(.keepsEnd) || isGuarded:
            if planted(.forgottenAnswer) { return .again(row) }
            return .kept(row)
        case .unknown where isGuarded: return .outcomeUnknown(row)
        case .failed where isGuarded && StepTable.hidesInput(start):
            // The next step of its name may have done the same work, so the failure stands.
            return left.contains { $0.saw.contains(row.start.key) } ? .kept(row) : .again(row)
        default: return .again(row)
        }
    }

    private static func find(_ start: StepStart, input: String, among left: [Entry], of all: [Entry]) -> EarlierStep? {
        if planted(.sharedAnswer) { return all.first { $0.input == input }?.row }
        let equal = left.filter { $0.input == input }
        guard !StepTable.hidesInput(start) else { return equal.first?.row }
        // The function may have asked again after a failure, and need not do so this time.
        if let entry = equal.first(where: { $0.row.outcome != .failed }) ?? equal.first { return entry.row }
        // What a closure captures may change from try to try. Its place then identifies it, unless tasks have raced.
        guard start.item != nil, start.facts?.item == nil, !all.contains(where: { $0.input == input }) else {
            return nil
        }
        let similar = all.filter { $0.row.start.digest == start.digest }
        guard similar.count == 1 || similar.allSatisfy({ $0.row.start.isBeside != true }) else { return nil }
        return left.first { $0.row.start.digest == start.digest }?.row
    }

    private func execution(around key: String) -> String? {
        self.executions.isEmpty ? nil : StepKey.outerKeys(of: key).last { self.executions[$0] != nil }
    }

    private static func name(of start: StepStart) -> String { "\(start.kind.rawValue) \(start.name ?? "")" }

    private static func input(of start: StepStart, inside outer: String, slot: String, _ slots: (String) -> String?)
        -> String
    {
        guard StepTable.hidesInput(start) else {
            return "\(start.digest ?? "") \(start.facts?.item ?? start.item ?? "")"
        }
        guard let trigger = start.facts?.trigger, !trigger.isEmpty else { return "" }
        let place = slots(trigger) ?? trigger
        return place.hasPrefix(outer + "/") ? slot + String(place.dropFirst(outer.count)) : place
    }
}

extension StepStart {
    /// A worker calls a function for it, which may take steps of its own.
    var hasFunction: Bool { self.work != nil && !self.kind.isDecision }

    /// Takes the place of a step of an earlier try.
    package mutating func follow(_ row: EarlierStep, isKept: Bool) {
        self.slot = row.slot
        guard !isKept else {
            self.facts?.isKept = true
            return
        }
        self.facts?.isRepeat = true
        self.facts?.requests = row.start.facts?.requests
        guard row.outcome != .completed else { return }
        self.facts?.hadEffect = row.start.facts?.hadEffect
        self.facts?.outline = row.start.facts?.outline
        self.childCall?.earlierRun = row.start.earlierChild
    }
}

extension [RunHistory.Step] {
    /// With one step for each slot, however many tries of the step around it have asked for that.
    var withoutRepeats: [RunHistory.Step] {
        var latest: [String: String] = [:]
        for step in self.sorted(by: { $0.index < $1.index }) where step.start.facts?.isRepeat == true {
            latest[step.start.effect] = step.start.key
        }
        let replaced = Set(
            self.filter { $0.start.of == nil && latest[$0.start.effect] ?? $0.start.key != $0.start.key }
                .map(\.start.key))
        return self.filter { $0.start.facts?.isKept != true && ($0.isPinned || !replaced.contains($0.start.firstKey)) }
    }
}
