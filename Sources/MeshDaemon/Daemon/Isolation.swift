internal import MeshCore
internal import MeshRuntime
internal import MeshTransport

/// A node that reaches nobody cannot tell whether the others are down or the fault is its own. The errors of its dials can.
struct Isolation {
    struct Server {
        var name: String
        var endpoint: Endpoint
        /// Why its last dial has failed.
        var failure: String?
    }

    private static let errorsMax = 5

    let servers: [Server]
    let seedFailures: [HostAndPort: String]

    /// Nil if there is nobody to reach.
    var warning: Warning? {
        let errors = self.errors
        guard !errors.isEmpty else { return nil }
        let list = errors.prefix(Self.errorsMax).joined(separator: "; ") + (errors.count > Self.errorsMax ? "; …" : "")
        guard !self.servers.isEmpty else {
            return Warning(
                "this node has not joined, since no seed has answered (\(list))",
                fix: "check the --join addresses, that the seeds run, and the VPN and the firewalls on the way to them",
                isGrave: true)
        }
        return Warning(
            "this node reaches none of the other servers (\(list))",
            fix:
                "they may still be running, so first check on their machines, and check this machine's network and VPN",
            isGrave: true)
    }

    /// A seed at a server's address is listed once.
    private var errors: [String] {
        let listed = Set(self.servers.map(\.endpoint.description))
        let seeds = self.seedFailures.filter { !listed.contains($0.key.description) }.values.sorted()
        return self.servers.map { "\($0.name) at \($0.endpoint): \($0.failure ?? "no answer")" } + seeds
    }
}
