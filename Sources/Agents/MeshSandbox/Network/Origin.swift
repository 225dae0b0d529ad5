internal import MeshModels
internal import MeshSupport
internal import NIOCore

/// A scheme, a host and a port, each in its one normal spelling.
struct Origin: Hashable, Sendable, CustomStringConvertible {
    /// Where names lead in a sandbox. Programs keep 127.0.0.1 for their own servers.
    private static let addressOfNames = "127.0.80.1"

    let isSecure: Bool
    /// In lowercase, without a final dot or the brackets of an IPv6 address.
    let host: String
    let port: Int

    /// Nil unless `authority` is a host with an optional port.
    init?(isSecure: Bool, authority: Substring, defaultPort: Int? = nil) {
        var written = authority
        var port = defaultPort ?? (isSecure ? 443 : 80)
        if !authority.hasSuffix("]"), let colon = authority.lastIndex(of: ":") {
            let digits = authority[colon...].dropFirst()
            guard digits.allSatisfy(\.isNumber), let number = UInt16(digits), number > 0 else { return nil }
            written = authority[..<colon]
            port = Int(number)
        }
        guard let host = Self.normalized(host: written) else { return nil }
        self.isSecure = isSecure
        self.host = host
        self.port = port
    }

    static func normalized(host: Substring) -> String? {
        if host.hasPrefix("["), host.hasSuffix("]") {
            let inner = String(host.dropFirst().dropLast())
            guard inner.allSatisfy({ $0.isHexDigit || $0 == ":" }),
                let address = (try? SocketAddress(ipAddress: inner, port: 0))?.ipAddress
            else { return nil }
            // With dots, it is another spelling of an IPv4 address.
            return address.contains(".") ? nil : address
        }
        guard host.utf8.count <= 253, host.utf8.allSatisfy(isUnreserved) else { return nil }
        let name = host.dropLast(host.hasSuffix(".") ? 1 : 0).lowercased()
        let labels = name.split(separator: ".", omittingEmptySubsequences: false)
        guard let last = labels.last, !labels.contains("") else { return nil }
        // A resolver reads 127.1 and 0x7f000001 as addresses too.
        let isNumeric = last.allSatisfy(\.isNumber) || last.hasPrefix("0x")
        return !isNumeric || IPNetwork(name) != nil ? name : nil
    }

    var isAddress: Bool { IPNetwork(self.host) != nil }

    /// Whether the host itself shows that it is not public, without resolving it.
    var isPrivate: Bool { IPNetwork(self.host).map { !$0.isPublic } ?? self.isLocalhost }

    /// Where a program in the sandbox connects to reach it.
    var addressInSandbox: String {
        if self.isAddress { return self.host }
        // Some clients resolve these names themselves.
        return self.isLocalhost ? "127.0.0.1" : Self.addressOfNames
    }

    /// As the header `Host` has it.
    var authority: String {
        Self.bracketed(self.host) + (self.port == (self.isSecure ? 443 : 80) ? "" : ":\(self.port)")
    }

    var description: String { (self.isSecure ? "https://" : "http://") + self.authority }

    static func bracketed(_ host: String) -> String { host.contains(":") ? "[\(host)]" : host }

    private var isLocalhost: Bool { self.host == "localhost" || self.host.hasSuffix(".localhost") }
}
