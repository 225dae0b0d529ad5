/// The default error of `withTimeout`.
package struct TimedOut: Error {
    package init() {}
}

/// Cancels `work` after the timeout, and throws `error` once it has returned. A timeout is at most a year.
package func withTimeout<Value: Sendable>(
    _ timeout: Duration, throwing error: any Error = TimedOut(), _ work: @escaping @Sendable () async throws -> Value
) async throws -> Value {
    do {
        return try await withThrowingTaskGroup(of: Value.self) { group in
            group.addTask { try await work() }
            group.addTask {
                try await Task.sleep(for: min(timeout, .seconds(365 * 86_400)))
                throw error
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
