internal import MeshCore
internal import MeshMembership

/// The groups of running hosts that can find each other. Crashes can split a mesh with workstations like a partition.
///
/// Nobody can dial a workstation, so it needs a running server whose address it has. That is a seed, or a member that it
/// knows or remembers. Only addresses count here, and no open stream or state: a node that could dial and does not has a bug.
struct Islands {
    /// Largest first. A workstation without a server is alone on its island.
    let all: [[Int]]
    /// The hosts of the largest island that has a server. All others are cut off.
    let mainland: Set<Int>

    init(of simulation: borrowing MembershipSimulation) {
        let (running, routers) = (simulation.truth.runningHosts, simulation.routers)
        let servers = running.filter { !routers.hides($0) }
        guard simulation.scenario.workstations > 0, !servers.contains(where: { $0 < Scenario.seedHosts }) else {
            (self.all, self.mainland) = ([running], Set(running))
            return
        }
        var islands = running.map { [$0] }
        for host in running {
            for server in servers where Self.hasAddress(of: simulation.hosts[server], simulation.hosts[host]) {
                let joined = islands.filter { $0.contains(host) || $0.contains(server) }
                islands = islands.filter { !joined.contains($0) } + [joined.joined().sorted()]
            }
        }
        self.all = islands.sorted { $0.count > $1.count }
        self.mainland = Set(self.all.first { $0.contains(where: servers.contains) } ?? [])
    }

    private static func hasAddress(of server: Host, _ host: Host) -> Bool {
        guard let state = host.process?.membership.state(of: server.disk.id) else {
            return host.disk.remembered.contains { $0.id == server.disk.id }
        }
        return state != .left
    }
}
