internal import DequeModule
internal import MeshJournal
internal import MeshRuns

/// Keeps the steps in progress within `AgentLimits.openStepsMax` for each lane. Further steps wait in order.
///
/// The journal has nothing of a step that waits here, so a replay finds it new.
struct StepQueue: Sendable {
    /// A step never waits for one in its own lane, and a timeout does not wait behind the children that it limits.
    enum Lane: Hashable {
        case children
        /// Sleeps, questions and signals.
        case timers
        /// Steps that execute inside so many others.
        case work(depth: Int)
    }

    private(set) var holders: [String: Lane]
    private(set) var waiting: Set<String> = []
    /// The holders that have waited, and have not begun yet.
    var admitted: Set<String> = []
    private var counts: [Lane: Int] = [:]
    private var lines: [Lane: Deque<String>] = [:]
    /// The keys of the steps with recorded steps inside. A replay must pass all of these before any of them can end.
    private var enclosing: Set<String>?

    init(waits: [String: RunRecord.Wait]) {
        self.holders = waits.mapValues { $0 == .timer ? .timers : .children }
        for lane in self.holders.values { self.counts[lane, default: 0] += 1 }
    }

    /// False if the step has to wait until it is among the `holders`.
    mutating func enter(_ key: String, _ lane: Lane, in history: RunHistory) -> Bool {
        guard self.holders[key] == nil else { return true }
        guard self.counts[lane, default: 0] >= AgentLimits.openStepsMax, !self.encloses(key, in: history) else {
            self.holders[key] = lane
            self.counts[lane, default: 0] += 1
            return true
        }
        self.waiting.insert(key)
        self.lines[lane, default: []].append(key)
        return false
    }

    /// Returns the key of the step that takes its place.
    mutating func leave(_ key: String) -> String? {
        self.waiting.remove(key)
        self.admitted.remove(key)
        guard let lane = self.holders.removeValue(forKey: key) else { return nil }
        while self.counts[lane, default: 0] <= AgentLimits.openStepsMax, let next = self.lines[lane]?.popFirst() {
            guard self.waiting.remove(next) != nil else { continue }
            self.holders[next] = lane
            self.admitted.insert(next)
            return next
        }
        self.counts[lane, default: 0] -= 1
        return nil
    }

    private mutating func encloses(_ key: String, in history: RunHistory) -> Bool {
        if self.enclosing == nil { self.enclosing = Set(history.steps.keys.flatMap(StepKey.outerKeys)) }
        return self.enclosing?.contains(key) == true
    }
}
