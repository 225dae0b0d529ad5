internal import MeshAPI
internal import MeshRuns

/// Which of a run's failures a retry executes again, and where that makes the paths part. The other failures stand.
struct RepeatedFailures {
    /// How many steps after a failure are searched for its fallback. Beyond that, the failure stands.
    private static let searchedMax = 32

    /// The keys of the steps that execute again, by their first tries.
    private(set) var keys: Set<String> = []
    /// Those of them that have not ended the run, and that no step is known to have followed.
    private(set) var unfollowed: Set<String> = []
    /// The position of the first of them.
    private(set) var start = Int.max
    /// The position of the first that a step has followed, and the first turn of such a step.
    private var parting: (position: Int, turn: Int?)?
    /// The keys of their last tries, by which other steps name them.
    private var seenKeys: Set<String> = []
    /// The calls whose children a further try has taken over. Their failures stand.
    private(set) var continued: Set<String> = []
    private let steps: [TriedStep]
    /// The steps of each branch, without those that only steer a replay.
    private var tasks: [Substring: [Int]] = [:]
    /// For each failure, the first such step that has seen it.
    private var followers: [String: Int] = [:]
    private var followersOfAll: [Int] = []

    /// - Parameters:
    ///   - causes: the keys of the steps that execute again in any case.
    ///   - standing: the keys of failures that stand unless they are causes.
    ///   - repeatsOthers: false if only the steps without an end join them.
    init(among steps: [TriedStep], causes: Set<String>, standing: Set<String>, endingAt end: Int, repeatsOthers: Bool) {
        self.steps = steps
        for (index, step) in steps.enumerated() where !step.start.isBookkeeping {
            self.tasks[StepKey.branch(of: step.key), default: []].append(index)
            for key in step.start.facts?.saw ?? [] where self.followers[key] == nil { self.followers[key] = index }
            if step.start.facts?.saw == [StepFacts.allFailures] { self.followersOfAll.append(index) }
        }
        let alone = self.tasks.mapValues { $0.filter { steps[$0].hasSucceeded && steps[$0].start.isBeside != true } }
        self.continued = Set(steps.compactMap { $0.start.facts?.earlierTry })
        for step in steps.reversed() {
            let isOpen = step.last.end == nil
            guard causes.contains(step.key) || isOpen || repeatsOthers && !step.hasSucceeded else { continue }
            if !causes.contains(step.key), !isOpen {
                guard !self.continued.contains(step.key), !standing.contains(step.key) else { continue }
                guard step.last.position ?? .max > end ? !self.hasFallback(step) : !self.wasHandled(step, alone, end)
                else { continue }
            }
            self.keys.insert(step.key)
        }
        self.leaveDecided(except: causes)
        self.findParting()
        for step in steps where self.keys.contains(step.key) && !causes.contains(step.key) {
            guard self.follower(of: step) == nil, step.outcome == .failed else { continue }
            // No replay will show whether a later step of a shared branch was its fallback.
            if self.isPast(step), let next = self.next(after: step, in: self.tasks),
                steps[next].start.facts?.sharesBranch == true, self.hasFallback(step, from: next)
            {
                self.keys.remove(step.key)
            } else {
                self.unfollowed.insert(step.key)
            }
        }
        self.seenKeys = Set(steps.filter { self.keys.contains($0.key) }.map(\.last.start.key))
    }

    /// Whether the function may have asked for the step because of a failure that is repeated, or after such a step.
    func isPast(_ step: TriedStep) -> Bool {
        guard let parting = self.parting, step.first.index > parting.position else { return false }
        guard let turn = step.start.turn, let first = parting.turn else { return true }
        return turn >= first
    }

    var hasParting: Bool { self.parting != nil }

    func wasSeen(by step: TriedStep) -> Bool {
        (step.start.facts?.saw ?? []).contains {
            self.seenKeys.contains($0) || $0 == StepFacts.allFailures && step.first.index > self.start
        }
    }

    func isFollowed(_ step: TriedStep) -> Bool { self.follower(of: step) != nil }

    /// For a failure before the one that has ended the run: the function has dealt with it.
    private func wasHandled(_ step: TriedStep, _ alone: [Substring: [Int]], _ end: Int) -> Bool {
        let reactions = self.reactions(to: step).map { self.steps[$0] }
        guard !reactions.isEmpty else {
            return self.next(after: step, in: alone).map { self.steps[$0].first.index < end } ?? false
        }
        // Executing a `once` step again would only give the function another error.
        return reactions.contains { next in
            !self.keys.contains(next.key) || next.hasEffect || step.isOnce && step.outcome == .unknown
                || step.start.kind == .agent && step.start.isBeside == true && Self.isSame(step, next)
        }
    }

    /// Whether its task has gone on to an effect of another name, or has tried the same step again with an effect.
    func hasFallback(_ step: TriedStep) -> Bool {
        self.reactions(to: step).contains { self.hasFallback(step, from: $0) }
    }

    private func hasFallback(_ step: TriedStep, from first: Int) -> Bool {
        guard let task = self.tasks[StepKey.branch(of: self.steps[first].key)] else { return false }
        let later = task[Self.place(in: task) { $0 >= first }...]
        for next in later.prefix(Self.searchedMax).map({ self.steps[$0] }) {
            guard next.start.kind == step.start.kind, next.start.name == step.start.name else {
                if next.hasEffect { return true }
                continue
            }
            guard Self.isSame(step, next) else { return false }
            if next.hasSucceeded || next.hasEffect || next.start.kind == .agent { return true }
        }
        return later.count > Self.searchedMax
    }

    /// The losers of a race stay canceled, and nothing inside a step that keeps its end executes.
    private mutating func leaveDecided(except causes: Set<String>) {
        let byKey = Dictionary(self.steps.flatMap { step in step.steps.map { ($0.start.key, step) } }) { first, _ in
            first
        }
        for race in self.steps where race.start.kind == .race && race.hasSucceeded {
            let seen = (race.start.facts?.saw ?? []).compactMap { byKey[$0] }.filter { self.keys.contains($0.key) }
            guard seen.allSatisfy({ $0.last.end?.error == .canceled && !causes.contains($0.key) }) else { continue }
            self.keys.subtract(seen.map(\.key))
        }
        let repeated = self.keys
        self.keys = repeated.filter { key in
            StepKey.outerKeys(of: key).compactMap { byKey[$0] }.allSatisfy {
                $0.start.kind == .model || $0.start.kind.isDecision || repeated.contains($0.key)
            }
        }
    }

    private mutating func findParting() {
        for step in self.steps where self.keys.contains(step.key) && !step.start.kind.isBesideModel {
            guard let position = step.last.position else { continue }
            self.start = min(self.start, position)
            let next = self.follower(of: step).map { self.steps[$0].start }
            // Any later step may have used the result of a step that has succeeded.
            guard next != nil || step.hasSucceeded else { continue }
            let earlier = self.parting ?? (position, next?.turn)
            let turn = earlier.turn.flatMap { first in next?.turn.map { min(first, $0) } }
            self.parting = (min(earlier.position, position), turn)
        }
    }

    /// Its follower, and the next step of its own task if the follower is in another task that it has not started.
    ///
    /// A follower does not count if it only begins another task of the same kind, as when the failure has freed a lock.
    private func reactions(to step: TriedStep) -> [Int] {
        guard let index = self.follower(of: step) else { return [] }
        let (next, own) = (self.steps[index].start, StepKey.branch(of: step.key))
        let other = StepKey.branch(of: next.key)
        guard !own.hasPrefix(other), step.start.call == nil else { return [index] }
        let ownNext = self.next(after: step, in: self.tasks).map { [$0] } ?? []
        let first = self.tasks[own]?.first.map { self.steps[$0].start }
        if first?.kind == next.kind, first?.name == next.name { return ownNext }
        return other.hasPrefix(own) ? [index] : [index] + ownNext
    }

    private func follower(of step: TriedStep) -> Int? {
        guard !step.hasSucceeded else { return nil }
        return self.followers[step.last.start.key]
            ?? self.followersOfAll.first { self.steps[$0].first.index > step.last.position ?? .max }
    }

    /// The first of these steps in its branch that entered the journal after its end.
    private func next(after step: TriedStep, in tasks: [Substring: [Int]]) -> Int? {
        guard let position = step.last.position, let task = tasks[StepKey.branch(of: step.key)] else { return nil }
        return task[Self.place(in: task) { self.steps[$0].first.index > position }...].first
    }

    private static func isSame(_ one: TriedStep, _ other: TriedStep) -> Bool {
        let (one, other) = (one.start, other.start)
        return one.kind == other.kind && one.name == other.name
            && (StepTable.hidesInput(one) || one.digest == other.digest && one.item == other.item)
    }

    /// A binary search for the first element that passes.
    private static func place(in list: [Int], where passes: (Int) -> Bool) -> Int {
        var range = 0..<list.count
        while !range.isEmpty {
            let middle = range.lowerBound + range.count / 2
            range = passes(list[middle]) ? range.lowerBound..<middle : middle + 1..<range.upperBound
        }
        return range.lowerBound
    }
}
