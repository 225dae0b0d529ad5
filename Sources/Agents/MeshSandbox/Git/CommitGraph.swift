/// Some commits of a repository, with the parents of each.
struct CommitGraph: Sendable {
    var parents: [String: [String]] = [:]

    /// Follows the history from `tip` as far as this graph has it. The nearest commits come first.
    ///
    /// - Returns: the commits of this graph on the way, and the first one outside it on each path. That is the tip itself
    ///   if the graph lacks it.
    func walk(from tip: String) -> (inside: [String], edge: [String]) {
        var queue = [tip]
        var seen: Set = [tip]
        var next = 0
        while next < queue.count {
            queue += self.parents[queue[next], default: []].filter { seen.insert($0).inserted }
            next += 1
        }
        return (queue.filter { self.parents[$0] != nil }, queue.filter { self.parents[$0] == nil })
    }
}
