internal import Synchronization

/// A result that one task waits for. The first result holds.
final class Promise: Sendable {
    private struct State {
        var result: Result<any Sendable, any Error>?
        var continuation: CheckedContinuation<Result<any Sendable, any Error>, Never>?
        var waiter: Turn?
    }

    private let state: Mutex<State>

    init(waiter: Turn? = nil) { self.state = Mutex(State(waiter: waiter)) }

    /// The turn that still waits for the result.
    var waiter: Turn? { self.state.withLock { $0.waiter } }

    var isResolved: Bool { self.state.withLock { $0.result != nil } }

    func resolve(_ result: Result<any Sendable, any Error> = .success(())) {
        let continuation = self.state.withLock { state in
            if state.result == nil { state.result = result }
            state.waiter = nil
            return state.continuation.take()
        }
        continuation?.resume(returning: result)
    }

    /// Waits until the result arrives, the timeout passes or the task is canceled.
    func value(timeout: Duration, path: String) async throws -> any Sendable {
        if let result = self.state.withLock({ $0.result }) { return try result.get() }
        let alarm = Alarms.shared.set(after: timeout) {
            self.resolve(.failure(ActorError(.timeout, path: path, "the actor did not respond within \(timeout)")))
        }
        defer { Alarms.shared.cancel(alarm) }
        return try await withTaskCancellationHandler {
            await self.result()
        } onCancel: {
            self.resolve(.failure(CancellationError()))
        }.get()
    }

    /// Waits even if the task is canceled. The other side must have a deadline.
    @discardableResult func result() async -> Result<any Sendable, any Error> {
        await withCheckedContinuation { continuation in
            let result = self.state.withLock { state in
                if state.result == nil { state.continuation = continuation }
                return state.result
            }
            if let result { continuation.resume(returning: result) }
        }
    }
}
