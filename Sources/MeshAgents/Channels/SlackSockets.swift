internal import Logging
internal import MeshAPI
internal import MeshCore
package import MeshEngine
internal import MeshModels
internal import MeshRuns
internal import MeshStore
internal import Synchronization

/// Decides which Slack apps this node keeps connected in Socket Mode.
///
/// An app's node is the leader of a partition that the agent's name chooses, so an election moves the connection. Two
/// connections for a moment do no harm: Slack sends each event to one of them, and a repeated event starts no run.
package final class SlackSockets: Sendable {
    /// Why a channel gets no events.
    package struct Trouble: Equatable, Sendable {
        package var text: String
        package var fix: String
    }

    /// A channel with an app token. If any of this changes, the connection is replaced.
    private struct App: Hashable, Sendable {
        var agent: String
        /// Among the agent's channels of the type `slack`.
        var index: Int
        var url: String
        var source: String
        /// Nil if this node cannot read it.
        var token: APIKey?

        init?(_ api: SlackAPI?, of agent: String, at index: Int) {
            guard let api, let source = api.appToken else { return nil }
            self.agent = agent
            self.index = index
            self.url = api.url.url
            self.source = source.description
            self.token = try? source.read()
        }

        var path: ActorPath { SystemPath.tool("slack", digest(self.agent)) }
    }

    private struct State {
        /// Those that should be connected somewhere in the mesh.
        var wanted: Set<App> = []
        /// Those that this node has a task for.
        var held: Set<App> = []
        var troubles: [App: Trouble] = [:]
        /// About the channels whose token an earlier channel has too.
        var duplicates: [Trouble] = []
    }

    private static let period = Duration.milliseconds(500)
    /// How long a node stays connected after it has handed over the lead, so that the next one can connect first.
    private static let handover = Duration.seconds(5)
    private static let kinds = [AgentDefinitions.kind, FlowSpec.kind, FlowSpec.workflowKind, WorkerRegistry.kind]

    private let state = Mutex(State())
    private let logger = Logger(label: "slack")

    package init() {}

    package var troubles: [Trouble] {
        self.state.withLock { $0.troubles.values.sorted { $0.text < $1.text } + $0.duplicates }
    }

    /// Runs until the task is cancelled.
    package func run(_ engine: Engine, tools: ToolEnvironment) async {
        await withDiscardingTaskGroup { group in
            var known: [[ActorDefinition]] = []
            var channels: [(agent: String, index: Int, api: SlackAPI)] = []
            while (try? await Task.sleep(for: Self.period)) != nil {
                let definitions = Self.kinds.map(engine.mesh.definitions)
                if definitions != known { channels = Self.channels(in: definitions.flatMap(\.self)) }
                known = definitions
                let apps = channels.compactMap { channel in
                    App(channel.api, of: channel.agent, at: channel.index).map { (app: $0, api: channel.api) }
                }
                let toConnect = self.update(apps.map(\.app), in: engine.mesh)
                for (app, api) in apps where toConnect.contains(app) {
                    group.addTask { await self.hold(app, api, engine, http: tools.http) }
                }
            }
        }
    }

    /// Those with an app token, ordered by their agents' names.
    private static func channels(in definitions: [ActorDefinition]) -> [(agent: String, index: Int, api: SlackAPI)] {
        definitions.sorted { $0.name < $1.name }.flatMap { definition -> [(String, Int, SlackAPI)] in
            guard definition.hasSlackOptions else { return [] }
            let apis = (try? ChannelInbox.channels(of: definition))?.compactMap(\.slack) ?? []
            return apis.enumerated().filter { $0.element.appToken != nil }.map {
                (ActorDefinition.name(inKey: definition.name), $0.offset, $0.element)
            }
        }
    }

    /// Returns the apps that this node must begin to connect.
    private func update(_ apps: [App], in mesh: any MeshClient) -> Set<App> {
        var wanted: [App] = []
        var duplicates: [Trouble] = []
        // A paused mesh is a restored copy, which must not take the events of the original.
        for app in apps where !mesh.isPaused {
            // Slack would divide the events between the two, and each would miss parts of its conversations.
            guard let first = wanted.first(where: { $0.token != nil && $0.token == app.token && $0.url == app.url })
            else {
                wanted.append(app)
                continue
            }
            guard mesh.leads(actor: app.path) else { continue }
            let text = "a Slack channel of \(app.agent) is not connected: one of \(first.agent) has the same app_token"
            duplicates.append(Trouble(text: text, fix: "give each channel a Slack app of its own"))
        }
        let led = Set(wanted.filter { mesh.leads(actor: $0.path) })
        return self.state.withLock { state in
            state.wanted = Set(wanted)
            state.duplicates = duplicates
            defer { state.held.formUnion(led) }
            return led.subtracting(state.held)
        }
    }

    private func hold(_ app: App, _ api: SlackAPI, _ engine: Engine, http: OutboundClient) async {
        defer {
            self.state.withLock { state in
                state.held.remove(app)
                state.troubles[app] = nil
            }
        }
        guard let token = api.appToken else { return }
        var logger = self.logger
        logger[metadataKey: "agent"] = "\(app.agent)"
        let socket = SlackSocket(
            api: api, appToken: token, http: http, logger: logger,
            deliver: { try await Self.deliver($0, from: app, to: engine, http: http) },
            report: { self.report($0, of: app) })
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await socket.run() }
            group.addTask { await self.untilReleased(app, in: engine.mesh) }
            await group.next()
            group.cancelAll()
        }
    }

    private func untilReleased(_ app: App, in mesh: any MeshClient) async {
        var led = ContinuousClock.now
        while (try? await Task.sleep(for: Self.period)) != nil, self.state.withLock({ $0.wanted.contains(app) }) {
            if mesh.leads(actor: app.path) { led = .now }
            if led.duration(to: .now) > Self.handover { return }
        }
    }

    /// The definition is read again, so that a change of its rules needs no new connection.
    private static func deliver(_ payload: JSONValue, from app: App, to engine: Engine, http: OutboundClient)
        async throws
    {
        let inbox = try ChannelInbox("slack", of: app.agent, service: engine.service(for: .admin))
        guard App(inbox.channels.dropFirst(app.index).first?.slack, of: app.agent, at: app.index) == app else {
            throw MeshError(.conflict, "the channel has changed since it was connected")
        }
        try await inbox.receive(fromSocket: payload, at: app.index, http: http)
    }

    private func report(_ cause: Trouble?, of app: App) {
        let trouble = cause.map {
            Trouble(text: "the Slack channel of \(app.agent) is not connected: \($0.text)", fix: $0.fix)
        }
        let earlier = self.state.withLock { exchange(&$0.troubles[app], with: trouble) }
        guard let trouble else { return self.logger.info("connected to Slack", metadata: ["agent": "\(app.agent)"]) }
        if trouble != earlier { self.logger.warning("\(trouble.text)", metadata: ["fix": "\(trouble.fix)"]) }
    }
}
