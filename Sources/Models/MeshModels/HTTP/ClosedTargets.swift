internal import FoundationEssentials
internal import Synchronization

/// What an `OutboundClient` never reaches, for any caller: servers that trust all who can connect to them.
package enum ClosedTargets {
    private struct Ports { var contains: @Sendable (Int) -> Bool }

    private static let engines = Mutex(Ports { _ in false })

    /// Names the ports of the engines of served models.
    package static func close(ports: @escaping @Sendable (Int) -> Bool) {
        self.engines.withLock { $0 = Ports(contains: ports) }
    }

    /// The host does not count, since a machine has any number of names and addresses, and a name can change its address.
    package static func check(_ text: String) throws(NetworkFailure) {
        guard let url = URL(string: text) else { return }
        // The HTTP client has schemes for Unix sockets, and the node's own needs no token.
        guard ["http", "https"].contains(url.scheme?.lowercased()) else {
            throw NetworkFailure(.forbidden, "the URL is not an HTTP or HTTPS URL", hint: "correct it")
        }
        guard let port = url.port, self.engines.withLock({ $0 }).contains(port) else { return }
        throw NetworkFailure(
            .forbidden, "the port \(port) belongs to the engine of a served model",
            hint: "name that model with 'provider: mesh' instead")
    }
}
