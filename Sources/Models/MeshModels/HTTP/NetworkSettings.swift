internal import FoundationEssentials

/// How a node reaches outside services: `HTTPS_PROXY`, `HTTP_PROXY`, `NO_PROXY` and `SSL_CERT_FILE`.
package struct NetworkSettings: Sendable {
    /// The value of a proxy variable.
    package struct Proxy: Sendable, CustomStringConvertible {
        package let variable: String
        /// Nil if the value is not usable. Requests then fail, since they must not bypass the proxy.
        package let server: (host: String, port: Int)?
        /// For Basic authentication, in Base64.
        package let credentials: String?

        /// Without the credentials.
        package var description: String {
            self.server.map { "the proxy \($0.host):\($0.port) of \(self.variable)" } ?? self.variable
        }

        fileprivate init(_ text: String, variable: String) {
            self.variable = variable
            guard let parts = URLComponents(string: text.contains("://") ? text : "http://" + text),
                parts.scheme?.lowercased() == "http", let host = parts.encodedHost, !host.isEmpty,
                (1...65_535).contains(parts.port ?? 80)
            else {
                self.server = nil
                self.credentials = nil
                return
            }
            self.server = (NetworkSettings.bare(host), parts.port ?? 80)
            self.credentials = parts.user.map { Data("\($0):\(parts.password ?? "")".utf8).base64EncodedString() }
        }
    }

    /// One entry of `NO_PROXY`.
    private struct Exception: Sendable {
        let name: String
        let network: IPNetwork?
        let port: Int?

        init(_ text: Substring) {
            var host = text
            // A bare IPv6 address has colons, but no port.
            if let colon = text.lastIndex(of: ":"), IPNetwork(String(text)) == nil,
                let port = Int(text[colon...].dropFirst())
            {
                host = text[..<colon]
                self.port = port
            } else {
                self.port = nil
            }
            self.name = NetworkSettings.bare(String(host.drop { $0 == "*" || $0 == "." }))
            self.network = IPNetwork(self.name)
        }

        func covers(_ host: String, address: [UInt8]?, port: Int) -> Bool {
            guard self.port ?? port == port else { return false }
            if let network { return address.map(network.contains) ?? false }
            return self.name.isEmpty || host == self.name || (address == nil && host.hasSuffix("." + self.name))
        }
    }

    package static let current = NetworkSettings(environment: ProcessInfo.processInfo.environment)
    package static let proxyHint =
        "write it like http://USER:PASSWORD@HOST:PORT; HTTPS and SOCKS proxies are not supported"

    let http: Proxy?
    let https: Proxy?
    /// CA certificates that are trusted besides the system's.
    let certificateFile: String?
    /// About values that cannot be used. Other programs share these variables, so they do not stop the daemon.
    package private(set) var warnings: [String] = []
    private let exceptions: [Exception]

    package init(environment: [String: String]) {
        // As in curl, the lowercase name wins.
        func read(_ name: String) -> (variable: String, value: String)? {
            let found = [name.lowercased(), name].compactMap { key in environment[key].map { (key, $0) } }
            return found.first { !$0.1.isEmpty } ?? found.first
        }
        func proxy(_ name: String) -> Proxy? {
            read(name).flatMap { $0.value.isEmpty ? nil : Proxy($0.value, variable: $0.variable) }
        }
        (self.http, self.https) = (proxy("HTTP_PROXY"), proxy("HTTPS_PROXY"))
        // Only an empty NO_PROXY sends loopback to the proxy, too.
        let listed = read("NO_PROXY")?.value
        let entries = listed == "" ? "" : "localhost,127.0.0.0/8,::1,0.0.0.0," + (listed ?? "")
        self.exceptions = entries.split { $0 == "," || $0.isWhitespace }.filter { $0 != "." }.map(Exception.init)

        let file = environment["SSL_CERT_FILE"] ?? ""
        self.certificateFile = Self.holdsCertificates(file) ? file : nil
        if !file.isEmpty, self.certificateFile == nil {
            self.warnings.append("SSL_CERT_FILE is not used: \(file) is unreadable, or has no certificate in PEM form")
        }
        for case let proxy? in [self.http, self.https] where proxy.server == nil {
            self.warnings.append("\(proxy.variable) is not usable, so requests that need it fail; \(Self.proxyHint)")
        }
    }

    /// Nil if the URL is reached directly.
    package func proxy(for url: String) -> Proxy? {
        guard let proxy = url.prefix(6).lowercased() == "https:" ? self.https : self.http,
            let parts = URLComponents(string: url), let host = parts.encodedHost.map(Self.bare)
        else { return nil }
        let address = IPNetwork(host)?.bytes
        let port = parts.port ?? (parts.scheme?.lowercased() == "https" ? 443 : 80)
        return self.exceptions.contains { $0.covers(host, address: address, port: port) } ? nil : proxy
    }

    /// In lowercase, without the brackets of an IPv6 address or the final dot of a name.
    private static func bare(_ host: String) -> String {
        let text = host.lowercased().filter { $0 != "[" && $0 != "]" }
        return text.hasSuffix(".") ? String(text.dropLast()) : text
    }

    private static func holdsCertificates(_ path: String) -> Bool {
        guard !path.isEmpty, let contents = FileManager.default.contents(atPath: path) else { return false }
        return Array(contents).firstRange(of: Array("CERTIFICATE-----".utf8)) != nil
    }
}
