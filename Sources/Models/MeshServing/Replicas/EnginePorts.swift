internal import MeshAPI
internal import MeshCore
internal import Synchronization

/// The ports of the engines in the whole mesh. An engine has no key, so no definition may reach it by a URL.
///
/// Each node tells the members its own ports before an engine starts, and then every second.
final class EnginePorts: Sendable {
    private struct Announcement: Codable {
        var node: String
        var ports: Set<Int>
    }

    private struct State {
        var own: Set<Int> = []
        var announced: Set<Int> = []
        var others: [String: (ports: Set<Int>, until: ContinuousClock.Instant)] = [:]
    }

    /// How long the ports of a node that has gone silent are remembered.
    private static let lifetime = Duration.seconds(600)

    private let mesh: any MeshClient
    private let state = Mutex(State())
    private let due = Signal(period: .seconds(1))

    init(mesh: any MeshClient) { self.mesh = mesh }

    func contains(_ port: Int) -> Bool {
        self.state.withLock { state in
            state.own.contains(port) || state.others.values.contains { $0.ports.contains(port) && $0.until > .now }
        }
    }

    /// Calls `engine` once the members that answer know its ports.
    func closing(_ ports: Set<Int>, during engine: () async throws -> Void) async throws {
        self.state.withLock { $0.own.formUnion(ports) }
        defer {
            self.state.withLock { $0.own.subtract(ports) }
            self.due.fire()
        }
        self.due.fire()
        while !self.state.withLock({ $0.announced.isSuperset(of: ports) }) {
            try await Task.sleep(for: .milliseconds(5))
        }
        try await engine()
    }

    /// Until the task is cancelled. A node without engines sends nothing.
    func keepAnnouncing() async {
        while !Task.isCancelled {
            let version = self.due.version
            let local = self.mesh.localNode
            let (ports, earlier) = self.state.withLock { ($0.own, $0.announced) }
            if !ports.isEmpty || !earlier.isEmpty {
                let body =
                    [ServingService.Question.ports.rawValue]
                    + JSON.encode(Announcement(node: local.description, ports: ports))
                await withDiscardingTaskGroup { group in
                    for node in self.mesh.members where node != local {
                        group.addTask {
                            _ = try? await self.mesh.request(
                                body, of: ServingService.serviceName, on: node, timeout: .seconds(1))
                        }
                    }
                }
                self.state.withLock { $0.announced = ports }
            }
            try? await self.due.wait(after: version)
        }
    }

    func receive(_ bytes: [UInt8]) {
        guard let news = try? JSON.decode(Announcement.self, from: bytes) else { return }
        self.state.withLock { state in
            state.others = state.others.filter { $0.value.until > .now }
            state.others[news.node] = (news.ports, .now + Self.lifetime)
        }
    }
}
