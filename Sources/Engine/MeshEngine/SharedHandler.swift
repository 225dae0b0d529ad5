package import MeshAPI
package import MeshCore
package import MeshPlacement
internal import MeshStore

/// A handler in the daemon that needs no start, and so serves all actors of its kind.
package protocol SharedHandler: ActorHandlers, ActorHandler {}

extension SharedHandler {
    package func withHandler(
        for path: ActorPath, definition: ActorDefinition, _ turns: (any ActorHandler) async -> Void
    ) async throws(HandlerStartError) {
        await turns(self)
    }

    package func untilGone() async { await untilCancelled() }
}
