internal import MeshAPI
internal import NIOPosix
internal import Synchronization

/// Runs C calls that block on threads of their own, so that they hold up neither tasks nor event loops.
package final class BlockingWork: Sendable {
    private static let queuedMax = 1_024
    private static let queued = Atomic(0)
    /// Started on first use, and never stopped.
    private static let pool = {
        let pool = NIOThreadPool(numberOfThreads: 16)
        pool.start()
        return pool
    }()

    private let isAbandoned = Atomic(false)

    /// The caller has been canceled, so the work should end soon.
    package var shouldStop: Bool { self.isAbandoned.load(ordering: .relaxed) }

    /// Returns at once when the task is canceled.
    package static func run<Value: Sendable>(_ body: @escaping @Sendable (BlockingWork) throws -> Value) async throws
        -> Value
    {
        guard self.queued.add(1, ordering: .relaxed).oldValue < self.queuedMax else {
            self.queued.subtract(1, ordering: .relaxed)
            throw AgentError(
                .overloaded, "too many file and database calls wait on this node", hint: "try again later")
        }
        let (work, (results, continuation)) = (BlockingWork(), AsyncThrowingStream.makeStream(of: Value.self))
        defer { work.isAbandoned.store(true, ordering: .relaxed) }
        self.pool.submit { _ in
            if !work.shouldStop { continuation.yield(with: Result { try body(work) }) }
            Self.queued.subtract(1, ordering: .relaxed)
        }
        for try await value in results { return value }
        throw CancellationError()
    }
}
