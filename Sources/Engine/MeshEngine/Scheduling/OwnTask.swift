/// Calls `body` in a task of its own, which is cancelled with the caller's.
///
/// A task keeps the memory of its deepest call until it ends. One that waits for long makes its deep calls this way.
package func inOwnTask<Value: Sendable>(_ body: @escaping @Sendable () async throws -> Value) async throws -> Value {
    let task = Task { try await body() }
    return try await withTaskCancellationHandler {
        try await task.value
    } onCancel: {
        task.cancel()
    }
}
