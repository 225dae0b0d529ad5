package import MeshAPI
package import MeshAgents
package import MeshEngine

/// Polls the repositories of `gitea` and `github` channels that fall to this node.
///
/// Two pollers for a moment do no harm: each records what it is about to do, and only one of two such writes succeeds.
package final class TicketPollers: Sendable {
    private let leases = ChannelLeases<TicketSource>()

    package init() {}

    package var troubles: [ChannelTrouble] { self.leases.troubles }

    /// Runs until the task is cancelled. With `publicURL`, comments link to the dashboard.
    package func run(
        _ engine: Engine, tools: ToolEnvironment, publicURL: String?,
        listing list: @escaping @Sendable (ActorQuery) async throws -> ActorsView
    ) async {
        await self.leases.run(in: engine.mesh) { source in
            let poller = RepositoryPoller(
                source, http: tools.http, service: engine.service(for: source.caller), publicURL: publicURL)
            await poller.run(listing: list) { troubles in
                let subject = "the \(source.forge.kind) channel of \(source.agent), for \(source.repository)"
                self.leases.report(
                    troubles.map { ChannelTrouble(text: "\(subject): \($0.text)", fix: $0.fix) }, of: source)
            }
        }
    }
}
