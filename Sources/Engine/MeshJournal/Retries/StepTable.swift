internal import MeshRuns

/// Recognizes a retry's steps among those of the earlier runs (docs/reference/retries.md).
///
/// `verdict(for:)` is the whole rule. Everything else keeps the indexes with which it takes constant time.
package struct StepTable: Sendable {
    /// A step that the function asks for.
    package struct Request {
        package var start: StepStart
        package var isOnce = false
        /// The row with this key has been shown to be the same step, since the paths have not parted.
        package var isInPlace = false
        /// The person has said that another input means another effect, and its task has drawn no new value.
        package var differsByInput = false

        package init(start: StepStart, isOnce: Bool = false, isInPlace: Bool = false, differsByInput: Bool = false) {
            self.start = start
            self.isOnce = isOnce
            self.isInPlace = isInPlace
            self.differsByInput = differsByInput
        }
    }

    package enum Verdict: Equatable {
        /// It gets the end of this row.
        case recorded(Int)
        /// It executes with the idempotency key of this row. A child is resumed.
        case again(Int)
        /// It takes the place of this row, and executes with a new key.
        case anew(Int)
        /// It may have taken effect, and must not execute twice.
        case outcomeUnknown(Int)
        case new
        /// It could be one of these effects, so a person must decide.
        case unsettled(Set<Int>)
    }

    /// How much of a step's input the node knows.
    private enum Sight {
        case shown
        /// Equal inputs do not prove that two steps are the same, as with a closure's data or a question's text.
        case captured
        case hidden
    }

    private struct Name: Hashable {
        var kind: StepKind
        var name: String?
        /// Nil for all scopes.
        var scope: String?
        /// Nil for all inputs.
        var input: String?
    }

    /// The unclaimed effects that a step may have to be told from.
    private enum Group: Hashable {
        case all(Name)
        case once(Name)
        case hidden(Name)
    }

    package private(set) var rows: [EarlierStep] = []
    package private(set) var claimed: Set<Int> = []
    private var bySlot: [String: Int] = [:]
    private var byKey: [String: Int] = [:]
    private var byScope: [String: [Int]] = [:]
    /// The unclaimed rows. Each list is taken from its front.
    private var unclaimed: [Name: ArraySlice<Int>] = [:]
    private var effects: [Group: Set<Int>] = [:]
    /// How many steps the earlier runs had, including the copies.
    private var counts: [Name: Int] = [:]
    private var slots: Set<String> = []
    /// The rows that a step with a hidden input has claimed by its name alone.
    private var guesses: [Name: Int] = [:]
    /// The completed effects that the function has not reached, by their branches and names.
    private var missedEffects: [Substring: [Name: Set<Int>]] = [:]
    /// A step has got a slot that is not its key.
    private var hasMoved = false

    package func verdict(for request: Request) -> Verdict {
        guard let index = self.find(request) else {
            let candidates = self.candidates(for: request)
            return candidates.isEmpty ? .new : .unsettled(candidates)
        }
        let row = self.rows[index]
        if row.has(.keepsEnd) { return .recorded(index) }
        switch row.outcome {
        case .undone, .retired: return .anew(index)
        // The calls of another answer must not be taken for those of this one.
        case _ where row.start.kind == .model: return .anew(index)
        case .completed where request.isOnce && self.hasUndoneStep(inside: row): return .outcomeUnknown(index)
        case .completed: return request.isOnce ? .recorded(index) : .again(index)
        case .unknown: return request.isOnce || row.has(.once) ? .outcomeUnknown(index) : .again(index)
        case .failed:
            let missed = self.missedEffects[StepKey.branch(of: row.start.key)] ?? [:]
            let stands = row.has(.mayStand) && missed.keys.contains { $0 != Self.name(of: row.start) }
            return stands ? .recorded(index) : .again(index)
        }
    }

    private func find(_ request: Request) -> Int? {
        let start = request.start
        if request.isInPlace, let index = self.row(at: start.key) { return index }
        let name = Self.name(of: start, in: Self.scope(of: start))
        guard Self.sight(of: start) != .hidden else {
            // A model's answer without a digest depends on everything before it.
            guard self.counts[name] == 1, start.kind != .model, let index = self.unclaimed[name]?.first else {
                return nil
            }
            // Another task's step of this name has other data, and the earlier run may not have reached this one.
            return Self.tasks(of: self.rows[index].start) == Self.tasks(of: start) ? index : nil
        }
        // A model that is asked again may make the same call in another place.
        let scopes = start.call == nil ? [name.scope] : [name.scope, Self.anyCall]
        for scope in scopes {
            for input in Self.inputs(of: start) {
                let exact = Name(kind: name.kind, name: name.name, scope: scope, input: input)
                guard let index = self.unclaimed[exact]?.first else { continue }
                if Self.sight(of: start) == .shown || self.counts[exact] == 1 { return index }
            }
        }
        return nil
    }

    private func candidates(for request: Request) -> Set<Int> {
        let start = request.start
        guard start.mayTakeEffect else { return [] }
        let scope = Self.scope(of: start)
        // Inside a step or an answer that was recognized, only what that has done before is in doubt.
        let outer = start.call == nil ? scope : String(scope.dropLast(String(start.call?.index ?? 0).count + 1))
        let name = Self.name(of: start, in: self.slots.contains(outer) ? scope : nil)
        if let guess = self.guesses[Self.name(of: start, in: scope)], Self.sight(of: start) == .hidden {
            return [guess]
        }
        if start.call != nil { return self.effects[.once(name)] ?? [] }
        guard request.differsByInput, Self.sight(of: start) != .hidden else { return self.effects[.all(name)] ?? [] }
        // An equal input that was not found is in another scope, or is one of several that a closure has captured.
        let equal = Self.inputs(of: start).map { Name(kind: name.kind, name: name.name, scope: nil, input: $0) }
        return equal.reduce(self.effects[.hidden(name)] ?? []) { $0.union(self.effects[.all($1)] ?? []) }
    }

    // MARK: Reading

    /// The unclaimed row that is still in place at this key.
    package func row(at key: String) -> Int? { self.byKey[key].flatMap { self.claimed.contains($0) ? nil : $0 } }

    package func row(withSlot slot: String) -> Int? { self.bySlot[slot] }

    package func hasUndoneStep(inside row: EarlierStep) -> Bool {
        (self.byScope[row.slot] ?? []).map { self.rows[$0] }.contains {
            $0.outcome == .undone || $0.start.key.count > row.start.key.count && self.hasUndoneStep(inside: $0)
        }
    }

    /// Whether an unclaimed settlement is for the key and the name of this step.
    func hasOtherSettlement(like start: StepStart) -> Bool {
        (self.unclaimed[Self.name(of: start, in: Self.scope(of: start))] ?? []).contains {
            self.rows[$0].has(.settled) && self.rows[$0].start.key == start.key && !self.claimed.contains($0)
        }
    }

    /// Whether an earlier run may have sent the idempotency key of this slot.
    package func hasUsed(slot: String) -> Bool { self.slots.contains(slot) }

    /// How many steps of this name the earlier runs had in its scope, or with `byInput` of its name and input.
    package func count(like start: StepStart, byInput: Bool = false) -> Int {
        var name = Self.name(of: start, in: Self.scope(of: start))
        if byInput { name.input = Self.inputs(of: start).first }
        return self.counts[name] ?? 0
    }

    /// Every further step is new, and has the idempotency key of its position.
    package var isExhausted: Bool { self.claimed.count == self.rows.count && !self.hasMoved && self.guesses.isEmpty }

    /// The effects that no step has claimed, in order.
    package var unclaimedEffects: [EarlierStep] {
        self.rows.indices.filter { !self.claimed.contains($0) }.map { self.rows[$0] }.filter(Self.isOpenEffect)
    }

    // MARK: Changing

    /// Counts a step of an earlier run that is a copy in the journal.
    mutating func count(_ start: StepStart) {
        self.slots.insert(start.effect)
        self.hasMoved = self.hasMoved || start.slot != nil
        guard start.of == nil else { return }
        for name in Self.names(of: start) { self.counts[name, default: 0] += 1 }
    }

    /// - Parameter isCounted: the step was a copy until now.
    package mutating func add(_ row: EarlierStep, isCounted: Bool = false) {
        guard row.path == nil else { return }
        let index = self.rows.count
        self.rows.append(row)
        self.bySlot[row.slot] = index
        self.slots.insert(row.slot)
        guard row.outcome != .retired else { return }
        if !isCounted { self.count(row.start) }
        if row.has(.inPlace), self.byKey[row.start.key] == nil { self.byKey[row.start.key] = index }
        if let scope = row.start.facts?.scope { self.byScope[scope, default: []].append(index) }
        for name in Self.names(of: row.start) { self.unclaimed[name, default: []].append(index) }
        for group in Self.groups(of: row) { self.effects[group, default: []].insert(index) }
        if row.has(.missed), row.has(.effect), row.outcome == .completed {
            let (branch, name) = (StepKey.branch(of: row.start.key), Self.name(of: row.start))
            self.missedEffects[branch, default: [:]][name, default: []].insert(index)
        }
    }

    /// - Parameter start: the step that claims it. Its `copy` says whether it has got the recorded end.
    package mutating func claim(_ index: Int, by start: StepStart) {
        guard self.claimed.insert(index).inserted else { return }
        let row = self.rows[index]
        self.hasMoved = self.hasMoved || start.slot != nil || start.effect != row.slot
        self.withdrawEffect(index)
        self.noteReached(index)
        for name in Self.names(of: row.start) {
            while let first = self.unclaimed[name]?.first, self.claimed.contains(first) {
                self.unclaimed[name]?.removeFirst()
            }
        }
        if start.facts?.isGuess == true {
            self.guesses[Self.name(of: row.start, in: Self.scope(of: row.start))] = index
        }
        if start.copy != nil, row.start.kind != .model { self.answerSteps(inside: row) }
    }

    /// The key of this row no longer identifies it.
    package mutating func displace(_ index: Int) {
        self.rows[index].set(.inPlace, false)
        if self.byKey[self.rows[index].start.key] == index { self.byKey[self.rows[index].start.key] = nil }
    }

    /// A step that gets its recorded end takes no inner steps.
    private mutating func answerSteps(inside row: EarlierStep) {
        let isCall = row.start.call != nil && row.start.call?.isPart != true
        for index in self.byScope[isCall ? Self.scope(of: row.start) : row.slot] ?? []
        where !self.claimed.contains(index) && !self.rows[index].has(.answered) {
            self.withdrawEffect(index)
            self.rows[index].set(.answered)
            self.answerSteps(inside: self.rows[index])
        }
    }

    /// An effect that the function reaches before a failed step was not that step's fallback.
    private mutating func noteReached(_ index: Int) {
        let (branch, name) = (StepKey.branch(of: self.rows[index].start.key), Self.name(of: self.rows[index].start))
        self.missedEffects[branch]?[name]?.remove(index)
        if self.missedEffects[branch]?[name]?.isEmpty == true { self.missedEffects[branch]?[name] = nil }
    }

    private mutating func withdrawEffect(_ index: Int) {
        for group in Self.groups(of: self.rows[index]) { self.effects[group]?.remove(index) }
    }

    // MARK: Names and inputs

    /// The scope under which the steps of all calls are listed too.
    private static let anyCall = "*"

    private static func scope(of start: StepStart) -> String { start.facts?.scope ?? "" }

    /// The numbers of its task and of those that have started it, without the steps around it, which may have moved.
    private static func tasks(of start: StepStart) -> [Substring] {
        start.key.split(separator: "/").dropLast().filter { $0.allSatisfy(\.isNumber) }
    }

    private static func name(of start: StepStart, in scope: String? = nil) -> Name {
        Name(kind: start.kind, name: start.name, scope: scope)
    }

    private static func sight(of start: StepStart) -> Sight {
        let item = start.facts?.item ?? start.item
        if start.facts?.isHidden == true || start.digest == WorkerFrame.anyDigest { return .hidden }
        if start.kind == .signal { return .shown }
        if start.digest == nil, item == nil { return .hidden }
        return start.kind == .question || start.item != nil ? .captured : .shown
    }

    static func showsInput(_ start: StepStart) -> Bool { self.sight(of: start) == .shown }
    package static func hidesInput(_ start: StepStart) -> Bool { self.sight(of: start) == .hidden }

    /// Its own comes first. The others have the id of an earlier run in place of this run's.
    private static func inputs(of start: StepStart) -> [String] {
        guard self.sight(of: start) != .hidden else { return [] }
        return ([start.digest ?? ""] + start.earlierDigests).map { "\($0) \(start.facts?.item ?? start.item ?? "")" }
    }

    /// Those under which a row is found.
    private static func names(of start: StepStart) -> [Name] {
        let name = self.name(of: start, in: self.scope(of: start))
        guard let input = self.inputs(of: start).first else { return [name] }
        let scopes = start.call == nil ? [name.scope] : [name.scope, self.anyCall]
        return [name] + scopes.map { Name(kind: name.kind, name: name.name, scope: $0, input: input) }
    }

    private static func isOpenEffect(_ row: EarlierStep) -> Bool {
        row.has(.effect) && !row.has(.answered) && row.outcome != .undone && row.outcome != .retired
    }

    private static func groups(of row: EarlierStep) -> [Group] {
        guard self.isOpenEffect(row) else { return [] }
        let names = [self.name(of: row.start), self.name(of: row.start, in: self.scope(of: row.start))]
        var groups = names.map(Group.all)
        if row.has(.once) || row.start.kind == .agent { groups += names.map(Group.once) }
        guard let input = self.inputs(of: row.start).first else { return groups + names.map(Group.hidden) }
        return groups + [.all(Name(kind: row.start.kind, name: row.start.name, scope: nil, input: input))]
    }
}

extension StepTable {
    /// With the claims of the steps that the run has taken so far.
    package init(of run: RunHistory) {
        let steps = run.orderedSteps
        for step in steps where step.isCopied { self.count(step.start) }
        for row in run.earlier { self.add(row) }
        for step in steps {
            if step.isCopied, step.start.facts?.isGuess == true {
                // The guess was made in an earlier retry.
                var row = EarlierStep(start: step.start, end: step.end, outcome: .completed)
                row.start.slot = step.start.effect + "~guess"
                self.add(row, isCounted: true)
                self.claim(self.rows.count - 1, by: step.start)
            } else if !step.isCopied, let index = step.start.facts?.claims.flatMap({ self.bySlot[$0] }) {
                self.claim(index, by: step.start)
            }
        }
    }
}
