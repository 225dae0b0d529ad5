internal import MeshJournal
internal import MeshRuns

/// What the branches of an attempt's function wait for. It decides whether the run may park.
struct BranchWaits {
    private(set) var queue: StepQueue
    /// The keys of the waits at which branches are suspended.
    private(set) var awaited: Set<String> = []
    /// The steps that wait for a model's provider, in order.
    private(set) var throttled: [WaitingStep.Place] = []
    /// How many children's chunks the function is reading.
    private(set) var streams = 0
    /// The names of the signals that the function has asked for, by their steps' keys.
    private(set) var receives: [String: String] = [:]
    /// The keys of the steps that let the run park while a wait inside them is open.
    private var parkingKeys: Set<String> = []
    private var branches = 1

    init(in history: RunHistory) { self.queue = StepQueue(waits: history.record.open?.waits.byKey ?? [:]) }

    var areAllSuspended: Bool { self.awaited.count + self.queue.waiting.count + self.throttled.count >= self.branches }

    mutating func addBranches(_ count: Int) { self.branches += count }
    mutating func addStreams(_ count: Int) { self.streams += count }
    mutating func allowParking(inside key: String) { self.parkingKeys.insert(key) }

    mutating func suspend(at key: String) { self.awaited.insert(key) }
    mutating func resume(at key: String) { self.awaited.remove(key) }

    mutating func throttle(_ place: WaitingStep.Place) { self.throttled.append(place) }

    mutating func endThrottle(of key: String) {
        if let index = self.throttled.firstIndex(where: { $0.key == key }) { self.throttled.remove(at: index) }
    }

    mutating func beginReceive(of name: String, at key: String) { self.receives[key] = name }

    /// Returns the signal's name, once.
    mutating func endReceive(at key: String) -> String? { self.receives.removeValue(forKey: key) }

    /// False if the step has to wait. Without a lane, it enters the one for its depth.
    mutating func enterQueue(_ key: String, in lane: StepQueue.Lane?, isInStep: Bool, _ history: RunHistory) -> Bool {
        let depth = (isInStep ? 1 : 0) + StepKey.outerKeys(of: key).count { self.queue.holders[$0] != nil }
        return self.queue.enter(key, lane ?? .work(depth: depth), in: history)
    }

    mutating func noteBegin(of key: String) { self.queue.admitted.remove(key) }

    /// Returns the key of the step that takes its place.
    mutating func leaveQueue(_ key: String) -> String? { self.queue.leave(key) }

    /// Whether the run may park while these steps are in progress.
    func areParkable(during busyKeys: [String]) -> Bool {
        let busy = Set(busyKeys).subtracting(self.restartable)
        return self.queue.admitted.isEmpty && self.parkingKeys.isSuperset(of: busy)
            && (busy.isEmpty || self.enclosingKeys.isSuperset(of: busy))
    }

    /// Whether each of these steps waits, or encloses one that waits or is stopped.
    func block(_ busyKeys: [String], withStopped stoppedKeys: [String]) -> Bool {
        let outer = self.enclosingKeys.union(stoppedKeys.flatMap(StepKey.outerKeys))
        return outer.union(self.restartable).isSuperset(of: busyKeys)
    }

    /// The keys of the throttled steps that a later attempt may begin again.
    private var restartable: [String] { self.throttled.filter(\.mayRestart).map(\.key) }

    /// The keys that steps around the waiting and the queued ones would have.
    private var enclosingKeys: Set<String> {
        Set(self.awaited.union(self.queue.waiting).union(self.restartable).flatMap(StepKey.outerKeys))
    }
}
