internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// Counts the requests of callers with a limit for the whole mesh.
package struct MeshRates: Sendable {
    private let actors: ActorClient

    /// A request does not wait long for a mesh without a quorum.
    package init(_ namespaces: Namespaces) { self.actors = ActorClient(mesh: namespaces.mesh, timeout: .zero) }

    /// Zero if the request is admitted, and nil if the count cannot be reached.
    package func wait(for owner: String, perMinute limit: Int) async -> Duration? {
        let reply = try? await self.actors.call(
            SystemPath.rate(digest(owner)), RateActor.Command.admit(limit), as: Double.self)
        return reply.map { .milliseconds($0.answer) }
    }
}
