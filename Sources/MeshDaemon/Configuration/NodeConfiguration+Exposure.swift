internal import MeshCore
internal import MeshTransport

extension NodeConfiguration {
    /// The error for an HTTP address that would take tokens from the network in clear text, unless that was asked for.
    func plainHTTPRefusal() async -> MeshError? {
        guard let http = self.http, self.access.tlsCertificate == nil, !self.access.allowsPlainHTTP else { return nil }
        // The listener reports a name that does not resolve.
        let endpoints: [Endpoint] = (try? await HostAndPort(http).resolved()) ?? []
        guard endpoints.contains(where: { !$0.isLoopback }) else { return nil }
        return MeshError(
            .invalidArgument, "--http \(http) has no TLS, so tokens would cross the network in clear text",
            hint: "give --tls-cert and --tls-key; behind a proxy or on a trusted network, give --plain-http "
                + "or set MESHNODE_PLAIN_HTTP=true")
    }
}

extension HostAndPort {
    init(_ address: HostPort) { self.init(host: address.host, port: address.port) }
}
