internal import MeshSupport
package import NIOSSL

/// Where a node listens, and what a client needs to be let in.
package struct NodeAddress: Sendable {
    package enum Place: Sendable {
        case socket(String)
        /// An IPv6 address has no brackets.
        case host(String, port: Int, isTLS: Bool)
    }

    package let place: Place
    /// For messages.
    package let description: String
    package let token: String?
    /// The choice of a person whose JWT grants several.
    package var namespace: String?
    /// Replaces the system's certificate authorities.
    private let trustRoots: [NIOSSLCertificate]?

    package init(_ place: Place, description: String, token: String? = nil, trustRoots: [NIOSSLCertificate]? = nil) {
        self.place = place
        self.description = description
        self.token = token
        self.trustRoots = trustRoots
    }

    /// The value of a `Host` header.
    package var authority: String {
        guard case .host(let host, let port, _) = self.place else { return "node" }
        return host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }

    /// The URL that the paths of requests are appended to.
    package var base: String {
        switch self.place {
        case .socket(let path): "http+unix://" + percentEncoded(path)
        case .host(_, _, let isTLS): (isTLS ? "https://" : "http://") + self.authority
        }
    }

    /// Nil unless the address is `https`.
    package var tls: TLSConfiguration? {
        guard case .host(_, _, true) = self.place else { return nil }
        var configuration = TLSConfiguration.makeClientConfiguration()
        if let roots = self.trustRoots { configuration.trustRoots = .certificates(roots) }
        return configuration
    }
}
