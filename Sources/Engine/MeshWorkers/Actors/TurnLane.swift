internal import DequeModule

/// Turns of one kind in a `TurnWindow`: those that wait, what one costs the worker, and how many may run at once.
struct TurnLane: Sendable {
    typealias Instant = ContinuousClock.Instant

    struct Key: Hashable, Sendable {
        var actor: String
        var need: ActorRoute.Need
        /// A caller waits for the message until its deadline.
        var isCall: Bool
        /// An earlier turn of the message has timed out.
        var isRetry: Bool
        var timeout: Duration?
    }

    struct Waiter: Sendable {
        var ticket: Int
        var since: Instant
        var deadline: Instant?
    }

    private static let overloadLasts = Duration.seconds(2)

    let key: Key
    /// How long a turn keeps the worker from beginning others. Nil until one was measured.
    var cost: Duration?
    /// The cost of its turns so far. The lane that has had least goes next.
    var share = Duration.zero
    /// Calls by their deadlines, and other messages in their order. Some may have been withdrawn.
    private var waiters: Deque<Waiter> = []
    var limit: RunningLimit
    private var overloadedUntil: Instant

    init(_ key: Key, isThreaded: Bool, at now: Instant) {
        self.key = key
        self.limit = RunningLimit(for: key, isThreaded: isThreaded, at: now)
        self.overloadedUntil = now
    }

    var isEmpty: Bool { self.waiters.isEmpty }
    var hasRoom: Bool { self.limit.hasRoom }

    mutating func add(_ waiter: Waiter) {
        guard self.key.isCall, let deadline = waiter.deadline else { return self.waiters.append(waiter) }
        var (low, high) = (0, self.waiters.count)
        while low < high {
            let middle = (low + high) / 2
            if self.waiters[middle].deadline ?? deadline <= deadline { low = middle + 1 } else { high = middle }
        }
        self.waiters.insert(waiter, at: low)
    }

    /// Under overload the most urgent call would only just miss its deadline, and so would each one after it. The call
    /// with the most time left goes first then.
    mutating func next(at now: Instant) -> Waiter? {
        guard self.key.isCall, let first = self.waiters.first, let deadline = first.deadline,
            now < self.overloadedUntil || deadline - now < now - first.since
        else { return self.waiters.popFirst() }
        return self.waiters.popLast()
    }

    mutating func popExpired(at now: Instant) -> Waiter? {
        guard let deadline = self.waiters.first?.deadline, deadline <= now else { return nil }
        self.overloadedUntil = now + Self.overloadLasts
        return self.waiters.popFirst()
    }
}
