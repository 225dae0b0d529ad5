internal import FoundationEssentials

/// A definition's `${secret:NAME}`, with the places that the value would go to.
public struct SecretReference: Sendable, CustomStringConvertible {
    package static let opening = "${secret:"

    package let name: String
    /// That of the definition, which cannot name another's secret.
    package let namespace: String?
    /// URLs. The secret must be bound to the host of each.
    package var destinations: [String]

    package init(name: String, namespace: String?, destinations: [String]) {
        self.name = name
        self.namespace = namespace
        self.destinations = destinations
    }

    /// The name in a text that is one reference and nothing else.
    package static func name(in text: String) -> String? {
        guard text.hasPrefix(self.opening), text.firstIndex(of: "}") == text.indices.last else { return nil }
        return String(text.dropFirst(self.opening.count).dropLast())
    }

    /// It differs between namespaces, so it also keeps their connections and tokens apart.
    public var description: String {
        "the secret '\(printable(String(self.name.prefix(64))))'"
            + (self.namespace.map { " of the namespace \($0)" } ?? "")
    }

    /// The command that sets it for these hosts.
    package func command(hosts: [String]) -> String {
        let options = (self.namespace.map { [" --namespace " + $0] } ?? []) + hosts.map { " --host " + $0 }
        return "'meshnode secrets set \(printable(String(self.name.prefix(64))))\(options.joined())'"
    }
}

/// Where a secret may be sent: `HOST`, `HOST:PORT`, or either after `http://` or `https://`.
package struct SecretHost: Sendable {
    private static let defaultPorts = ["http": 80, "https": 443, "postgres": 5_432, "redis": 6_379]

    private let scheme: String?
    private let host: String
    private let port: Int?

    /// Nil if the text has anything else, such as a path or a wildcard.
    package init?(_ text: String) {
        let hasScheme = text.contains("://")
        guard text.utf8.count <= 300, let parts = URLComponents(string: hasScheme ? text : "https://" + text),
            ["", "/"].contains(parts.path), parts.query == nil, parts.fragment == nil,
            let url = SecretHost(parts), url.scheme?.hasPrefix("http") == true
        else { return nil }
        self.scheme = hasScheme ? url.scheme : nil
        self.host = url.host
        self.port = url.port
    }

    package init?(ofURL url: String) {
        guard let host = URLComponents(string: url).flatMap({ SecretHost($0) }) else { return nil }
        self = host
    }

    private init?(_ parts: URLComponents) {
        guard let scheme = parts.scheme?.lowercased(), Self.defaultPorts[scheme] != nil,
            parts.percentEncodedUser == nil, parts.percentEncodedPassword == nil,
            let host = parts.encodedHost?.lowercased(), !host.isEmpty,
            host.utf8.allSatisfy({ $0.isAlphanumeric || ".-_[:]".utf8.contains($0) }),
            (1...65_535).contains(parts.port ?? 80), parts.rangeOfPort == nil || parts.port != nil
        else { return nil }
        self.scheme = scheme
        self.host = host
        self.port = parts.port
    }

    /// The shortest text that admits this URL.
    package var text: String {
        let isPlain = self.scheme == "http" && !self.isLoopback
        return (isPlain ? "http://" : "") + self.host + (self.port.map { ":\($0)" } ?? "")
    }

    /// Plain HTTP must be asked for, unless it stays on the node's machine.
    package func admits(_ url: SecretHost) -> Bool {
        let standard = Self.defaultPorts[url.scheme ?? ""]
        return self.host == url.host && self.port ?? standard == url.port ?? standard
            && self.scheme.map { $0 == url.scheme } ?? (url.scheme != "http" || url.isLoopback)
    }

    private var isLoopback: Bool {
        ["localhost", "[::1]"].contains(self.host)
            || self.host.hasPrefix("127.") && self.host.utf8.allSatisfy { $0.isDigit || $0 == UInt8(ascii: ".") }
    }
}
