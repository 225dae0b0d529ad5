/// Counts waiting runs by the second in which their wait began, so that the gauges need not look at each run.
struct QueueAges {
    struct Queue: Hashable {
        var agent: String
        /// More workers would not shorten it.
        var isGated: Bool
    }

    private var counts: [Queue: [UInt64: Int]] = [:]

    mutating func add(_ change: Int, to queue: Queue, since: UInt64) {
        let count = (self.counts[queue]?[since / 1_000] ?? 0) + change
        self.counts[queue, default: [:]][since / 1_000] = count == 0 ? nil : count
    }

    /// A queue that has become empty is reported once more, so that its gauges return to zero.
    mutating func report(at now: UInt64) -> [Queue: (runs: Int, seconds: UInt64)] {
        defer { self.counts = self.counts.filter { !$0.value.isEmpty } }
        return Dictionary(uniqueKeysWithValues: self.counts.keys.map { ($0, self.waiting(in: $0, at: now)) })
    }

    func waiting(in queue: Queue, at now: UInt64) -> (runs: Int, seconds: UInt64) {
        let counts = self.counts[queue] ?? [:]
        let second = now / 1_000
        return (counts.values.reduce(0, +), second - counts.keys.reduce(second, min))
    }
}
