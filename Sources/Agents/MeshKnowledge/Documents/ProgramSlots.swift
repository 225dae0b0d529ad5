internal import MeshAPI

/// Limits how many tool programs run at once. Callers wait in order.
package actor ProgramSlots {
    private static let waitersMax = 10_000

    private var free: Int
    private var waiters: [AsyncStream<Void>.Continuation] = []

    package init(count: Int) { self.free = count }

    /// Every successful call must be followed by `release()`.
    package func acquire() async throws {
        try Task.checkCancellation()
        guard self.free == 0 else {
            self.free -= 1
            return
        }
        guard self.waiters.count < Self.waitersMax else {
            throw AgentError(
                .toolUnavailable, "too many tool programs are waiting on this node", hint: "try again later")
        }
        let (turn, waiter) = AsyncStream<Void>.makeStream()
        self.waiters.append(waiter)
        // A slot that was handed over before a cancellation is still delivered.
        for await _ in turn { return }
        throw CancellationError()
    }

    package func release() {
        while !self.waiters.isEmpty {
            if case .enqueued = self.waiters.removeFirst().yield() { return }
        }
        self.free += 1
    }
}
