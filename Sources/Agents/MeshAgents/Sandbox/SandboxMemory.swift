internal import MeshAPI
internal import MeshEngine
internal import Synchronization

/// Shares out the memory that a node can spare for sandboxes.
///
/// A running sandbox counts with its whole limit, since it may grow to that at any moment.
package final class SandboxMemory: Sendable {
    private struct State {
        var reserved = 0
        var waiters = 0
        var spare: @Sendable () -> Int? = { nil }
    }

    package static let ofNode = SandboxMemory()

    /// A lower limit is not worth a start.
    private static let loweredBytesMin = 64 << 20
    /// Nothing announces that another program has freed memory.
    private static let pollPeriod = Duration.milliseconds(100)

    private let state = Mutex(State())
    /// The waiter that holds it is served next, so that small sandboxes cannot keep a large one waiting.
    private let turn = Permits(1)

    /// `spare` returns the free bytes that the node does not need for itself, or nil if they are unknown.
    package func measure(with spare: @escaping @Sendable () -> Int?) { self.state.withLock { $0.spare = spare } }

    /// The bytes that the sandbox may use, until they are released. Nil if it has to wait.
    func take(_ wanted: Int) -> Int? {
        self.state.withLock { $0.waiters == 0 } ? self.reserve(wanted) : nil
    }

    /// Like `take`, but nil only after `timeout` or a cancellation. The lines take turns.
    func wait(for wanted: Int, in line: String, timeout: Duration) async -> Int? {
        let deadline = ContinuousClock.now + timeout
        self.state.withLock { $0.waiters += 1 }
        defer { self.state.withLock { $0.waiters -= 1 } }
        guard let turn = await self.turn.wait(in: line, timeout: timeout) else { return nil }
        defer { turn.release() }
        while true {
            if let granted = self.reserve(wanted) { return granted }
            guard .now < deadline, (try? await Task.sleep(for: Self.pollPeriod)) != nil else { return nil }
        }
    }

    func release(_ bytes: Int) { self.state.withLock { $0.reserved -= bytes } }

    private func reserve(_ wanted: Int) -> Int? {
        let spare = self.state.withLock { $0.spare }() ?? .max
        return self.state.withLock { state -> Int? in
            let granted = min(wanted, spare - state.reserved)
            // Without another sandbox, no memory is about to come back, and most programs need less than their limit.
            guard granted == wanted || (state.reserved == 0 && granted >= Self.loweredBytesMin) else { return nil }
            state.reserved += granted
            return granted
        }
    }
}
