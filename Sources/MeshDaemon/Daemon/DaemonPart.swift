internal import MeshAPI
internal import MeshCore
internal import ServiceLifecycle

/// One long-lived task of the daemon. It is cancelled when the service group's shutdown reaches it, and an error that
/// it throws before the node leaves ends the daemon.
struct DaemonPart: Service, CustomStringConvertible {
    let description: String
    /// The node cannot work without it, so it must not return before the node leaves.
    let isEssential: Bool
    let state: NodeState
    let work: @Sendable () async throws -> Void

    @concurrent
    func run() async throws {
        try await cancelWhenGracefulShutdown {
            do {
                try await self.work()
                if self.isEssential {
                    throw MeshError(
                        .internalError, "\(self.description) stopped unexpectedly", hint: "see the log for the cause")
                }
            } catch  where self.state.phase == .leaving || Task.isCancelled {
                // Leaving closes what the parts use.
            }
            // The group treats a service that returns out of turn as a failure.
            try? await gracefulShutdown()
        }
    }
}
