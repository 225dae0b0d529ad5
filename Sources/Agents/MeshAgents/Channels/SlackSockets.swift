internal import Logging
internal import MeshAPI
internal import MeshCore
package import MeshEngine
internal import MeshJournal
internal import MeshModels
internal import MeshPlacement
internal import MeshRuns
internal import MeshStore

/// Keeps this node's Slack apps connected in Socket Mode.
///
/// Two connections for a moment do no harm: Slack sends each event to one of them, and a repeated event starts no run.
package final class SlackSockets: Sendable {
    /// A channel with an app token.
    private struct App: LeasedChannel {
        /// The next node can connect before this one leaves.
        static let handover = Duration.seconds(5)

        var agent: String
        /// Among the agent's channels of the type `slack`.
        var index: Int
        var api: SlackAPI
        var source: APIKey.Source
        /// Nil if this node cannot read it.
        var token: APIKey?

        init?(_ api: SlackAPI?, of agent: String, at index: Int) {
            guard let api, let source = api.appToken else { return nil }
            self.agent = agent
            self.index = index
            self.api = api
            self.source = source
        }

        static func all(in definition: ActorDefinition) -> [App] {
            guard definition.hasSlackOptions else { return [] }
            let apis = (try? ChannelInbox.channels(of: definition))?.compactMap(\.slack) ?? []
            let agent = ActorDefinition.name(inKey: definition.name)
            return apis.enumerated().compactMap { App($1, of: agent, at: $0) }
        }

        var path: ActorPath { SystemPath.tool("slack", digest(self.agent)) }

        var current: App {
            var app = self
            app.token = try? self.source.read()
            return app
        }

        /// Slack would divide the events between the two, and each would miss parts of its conversations.
        func conflict(with earlier: App) -> ChannelTrouble? {
            guard self.token != nil, self.token == earlier.token, self.api.url.url == earlier.api.url.url else {
                return nil
            }
            return ChannelTrouble(
                text:
                    "a Slack channel of \(self.agent) is not connected: one of \(earlier.agent) has the same app_token",
                fix: "give each channel a Slack app of its own")
        }

        private var identity: [String] { [self.agent, String(self.index), self.api.url.url, self.source.description] }

        static func == (left: App, right: App) -> Bool { left.identity == right.identity && left.token == right.token }
        func hash(into hasher: inout Hasher) { hasher.combine(self.identity) }
    }

    private let leases = ChannelLeases<App>()
    private let logger = Logger(label: "slack")

    package init() {}

    package var troubles: [ChannelTrouble] { self.leases.troubles }

    /// Runs until the task is cancelled.
    package func run(_ engine: Engine, tools: ToolEnvironment) async {
        await self.leases.run(in: engine.mesh) { [http = tools.http] app in
            var logger = self.logger
            logger[metadataKey: "agent"] = "\(app.agent)"
            let socket = SlackSocket(
                api: app.api, appToken: app.source, http: http, logger: logger,
                deliver: { try await Self.deliver($0, from: app, to: engine, http: http) },
                report: { self.report($0, of: app) })
            await socket.run()
        }
    }

    /// The definition is read again, so that a change of its rules needs no new connection.
    private static func deliver(_ payload: JSONValue, from app: App, to engine: Engine, http: OutboundClient)
        async throws
    {
        let inbox = try ChannelInbox("slack", of: app.agent, service: engine.service(for: .admin))
        guard App(inbox.channels.dropFirst(app.index).first?.slack, of: app.agent, at: app.index)?.current == app else {
            throw MeshError(.conflict, "the channel has changed since it was connected")
        }
        try await inbox.receive(fromSocket: payload, at: app.index, http: http)
    }

    private func report(_ cause: ChannelTrouble?, of app: App) {
        let trouble = cause.map {
            ChannelTrouble(text: "the Slack channel of \(app.agent) is not connected: \($0.text)", fix: $0.fix)
        }
        self.leases.report(trouble.map { [$0] } ?? [], of: app)
        if trouble == nil { self.logger.info("connected to Slack", metadata: ["agent": "\(app.agent)"]) }
    }
}
