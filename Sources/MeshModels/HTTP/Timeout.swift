/// Thrown by `withTimeout`.
public struct TimedOut: Error {}

/// Cancels `work` after the timeout, and throws `TimedOut` once it has returned.
public func withTimeout<Value: Sendable>(
    _ timeout: Duration, _ work: @escaping @Sendable () async throws -> Value
) async throws -> Value {
    do {
        return try await withThrowingTaskGroup(of: Value.self) { group in
            group.addTask { try await work() }
            group.addTask {
                try await Task.sleep(for: timeout)
                throw TimedOut()
            }
            defer { group.cancelAll() }
            guard let value = try await group.next() else { throw CancellationError() }
            return value
        }
    } catch {
        try Task.checkCancellation()
        throw error
    }
}
