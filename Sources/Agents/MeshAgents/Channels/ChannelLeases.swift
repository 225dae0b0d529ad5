internal import Logging
package import MeshAPI
package import MeshCore
internal import MeshEngine
package import MeshPlacement
internal import Synchronization

/// Why a channel gets no events, or cannot answer them.
package struct ChannelTrouble: Equatable, Sendable {
    package var text: String
    package var fix: String

    package init(text: String, fix: String) {
        self.text = text
        self.fix = fix
    }
}

/// The part of a channel that one node serves at a time. If its value changes, its task is replaced.
package protocol LeasedChannel: Hashable, Sendable {
    /// How long a node goes on after it has lost the lead.
    static var handover: Duration { get }

    static func all(in definition: ActorDefinition) -> [Self]

    /// The leader of this actor's partition serves the channel, so an election moves it.
    var path: ActorPath { get }
    /// The channel with what may change without its definition, such as a token.
    var current: Self { get }

    /// Nil if both channels can be served.
    func conflict(with earlier: Self) -> ChannelTrouble?
}

/// Decides which channels this node serves, and keeps their troubles.
///
/// Two nodes may serve a channel for a moment, so that must do no harm.
package final class ChannelLeases<Leased: LeasedChannel>: Sendable {
    private struct State {
        /// Those that should be served somewhere in the mesh.
        var wanted: Set<Leased> = []
        /// Those that this node has a task for.
        var held: Set<Leased> = []
        var troubles: [Leased: [ChannelTrouble]] = [:]
        var conflicts: [ChannelTrouble] = []
    }

    private let period = Duration.milliseconds(500)
    private let state = Mutex(State())
    private let logger = Logger(label: "channels")

    package init() {}

    package var troubles: [ChannelTrouble] {
        self.state.withLock { $0.troubles.values.joined().sorted { $0.text < $1.text } + $0.conflicts }
    }

    /// Runs until the task is cancelled. `serve` is cancelled when this node no longer serves its channel.
    package func run(in mesh: any MeshClient, serve: @escaping @Sendable (Leased) async -> Void) async {
        let kinds = [AgentDefinitions.kind, FlowSpec.kind, FlowSpec.workflowKind, WorkerRegistry.kind]
        await withDiscardingTaskGroup { group in
            var known: [[ActorDefinition]] = []
            var channels: [Leased] = []
            while (try? await SharedTimer.sleep(atMost: self.period)) != nil {
                let definitions = kinds.map(mesh.definitions)
                if definitions != known {
                    channels = definitions.joined().sorted { $0.name < $1.name }.flatMap { Leased.all(in: $0) }
                }
                known = definitions
                for channel in self.update(channels.map(\.current), in: mesh) {
                    group.addTask { await self.hold(channel, in: mesh, serve: serve) }
                }
            }
        }
    }

    /// Replaces the troubles of a channel that this node serves, and logs the new ones.
    package func report(_ troubles: [ChannelTrouble], of channel: Leased) {
        let earlier = self.state.withLock { exchange(&$0.troubles[channel], with: troubles) } ?? []
        for trouble in troubles where !earlier.contains(trouble) {
            self.logger.warning("\(trouble.text)", metadata: ["fix": "\(trouble.fix)"])
        }
    }

    /// Returns the channels that this node must begin to serve.
    private func update(_ channels: [Leased], in mesh: any MeshClient) -> Set<Leased> {
        var wanted: [Leased] = []
        var conflicts: [ChannelTrouble] = []
        // A paused mesh is a restored copy, which must not take the events of the original.
        for channel in channels where !mesh.isPaused {
            guard let conflict = wanted.compactMap({ channel.conflict(with: $0) }).first else {
                wanted.append(channel)
                continue
            }
            if mesh.leads(actor: channel.path) { conflicts.append(conflict) }
        }
        let led = Set(wanted.filter { mesh.leads(actor: $0.path) })
        return self.state.withLock { state in
            state.wanted = Set(wanted)
            state.conflicts = conflicts
            defer { state.held.formUnion(led) }
            return led.subtracting(state.held)
        }
    }

    private func hold(_ channel: Leased, in mesh: any MeshClient, serve: @escaping @Sendable (Leased) async -> Void)
        async
    {
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await serve(channel) }
            group.addTask { await self.untilReleased(channel, in: mesh) }
            await group.next()
            group.cancelAll()
        }
        self.state.withLock { state in
            state.held.remove(channel)
            state.troubles[channel] = nil
        }
    }

    private func untilReleased(_ channel: Leased, in mesh: any MeshClient) async {
        var led = ContinuousClock.now
        while (try? await Task.sleep(for: self.period)) != nil, self.state.withLock({ $0.wanted.contains(channel) }) {
            if mesh.leads(actor: channel.path) {
                led = .now
            } else if led.duration(to: .now) > Leased.handover {
                return
            }
        }
    }
}
