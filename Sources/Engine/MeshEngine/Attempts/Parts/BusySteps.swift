/// The steps that an attempt is executing or recording.
struct BusySteps {
    private(set) var keys: [String] = []
    /// How many steps the attempt has begun.
    private(set) var ordinal = 0
    /// The keys of the steps that were in progress at the latest failure of another.
    private(set) var besideFailure: [String] = []
    /// The end of a step that the function has gone past, and that may not have committed yet.
    private(set) var heldEnd: JoinedCommits.HeldEnd?

    mutating func begin(_ key: String) { self.keys.append(key) }

    mutating func end(_ key: String) {
        if let index = self.keys.firstIndex(of: key) { self.keys.remove(at: index) }
    }

    mutating func nextOrdinal() -> Int {
        defer { self.ordinal += 1 }
        return self.ordinal
    }

    mutating func noteFailure(of key: String) {
        self.besideFailure = self.keys.filter { !(key + "/").hasPrefix($0 + "/") }
    }

    mutating func hold(_ end: JoinedCommits.HeldEnd) { self.heldEnd = end }

    /// Several commands may carry the end. Returns true for the first of them that was answered.
    mutating func release(_ end: JoinedCommits.HeldEnd) -> Bool { self.heldEnd === end && self.heldEnd.take() != nil }
}
