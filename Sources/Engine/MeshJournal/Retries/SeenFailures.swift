internal import MeshRuns

/// Follows an attempt, and says which failures a task has seen when it asks for a step.
///
/// A task sees its own failures, and may see those of the tasks that it has started. A task that starts later inherits
/// what its creator has seen. A key's branch names its task.
package struct SeenFailures: Sendable {
    private static let listedMax = 32

    /// The failures that no step has followed yet, under each branch that may see them.
    private var failures: [Substring: Set<String>] = [:]
    /// Those of them that the function has canceled itself.
    private var cancels: [Substring: Set<String>] = [:]
    /// Every failure that was noted, or that a step of an earlier attempt has followed. A copy does not count, since it
    /// may lose its position.
    private var known: Set<String>
    private var branches: Set<Substring> = [""]

    package init(in run: RunHistory) {
        let following = run.steps.values.filter { !$0.start.isBookkeeping && !$0.isCopied }
        self.known = Set(following.flatMap { $0.start.facts?.saw ?? [] })
    }

    package var isEmpty: Bool { self.failures.isEmpty }

    package mutating func noteFailure(of key: String, isCancel: Bool) {
        guard self.known.insert(key).inserted else { return }
        for branch in Self.branches(around: key) {
            self.failures[branch, default: []].insert(key)
            if isCancel { self.cancels[branch, default: []].insert(key) }
        }
    }

    /// Nothing outside a step sees the failures inside it.
    package mutating func noteEnd(of key: String) {
        if !self.isEmpty { self.remove(self.failures[Substring(key + "/")] ?? []) }
    }

    /// Call it for each step that the function asks for. Returns its `StepFacts.saw`.
    ///
    /// - Parameters:
    ///   - cause: the outcome after which the function has asked, if the worker has named it.
    ///   - isFollowing: false for a step that only passes a failure on, such as a pause, or that is recorded.
    package mutating func note(_ start: StepStart, after cause: String?, isFollowing: Bool) -> [String]? {
        let around = Self.branches(around: start.key)
        let task = around.last(where: self.branches.contains) ?? ""
        if !start.isBookkeeping {
            self.branches.formUnion(around)
            self.branches.insert(Substring(start.key + "/"))
            if let call = start.call { self.branches.insert(Substring(call.step + "/")) }
        }
        guard var seen = self.failures[task] else { return nil }
        if let cause { seen = (self.cancels[task] ?? []).union(seen.contains(cause) ? [cause] : []) }
        if isFollowing { self.remove(seen) }
        return seen.isEmpty ? nil : seen.count > Self.listedMax ? [StepFacts.allFailures] : seen.sorted()
    }

    private mutating func remove(_ keys: Set<String>) {
        for key in keys {
            for branch in Self.branches(around: key) {
                self.failures[branch]?.remove(key)
                self.cancels[branch]?.remove(key)
                if self.failures[branch]?.isEmpty == true { (self.failures[branch], self.cancels[branch]) = (nil, nil) }
            }
        }
    }

    /// The outermost comes first.
    private static func branches(around key: String) -> [Substring] {
        [""] + key.utf8.indices.filter { key.utf8[$0] == UInt8(ascii: "/") }.map { key[...$0] }
    }
}
