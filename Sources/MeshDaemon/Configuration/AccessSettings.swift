internal import MeshCore
internal import MeshDocuments
internal import MeshGateway

/// A node's settings for TLS, JWTs, the dashboard's sign-in and web pages.
public struct AccessSettings: Sendable {
    public var tlsCertificate: String?
    public var tlsKey: String?
    var allowsPlainHTTP = false
    /// These are in lower case, and have no path.
    public var publicURL: String?
    public var corsOrigins: [String] = []
    public var jwtIssuer: String?
    public var jwtAudiences: [String] = []
    /// A URL or a file.
    public var jwks: String?
    var claims = ClaimMapping()
    var login = LoginClient()

    /// An MCP client asks for a token for the URL that it was given.
    var audiences: [String] {
        self.jwtAudiences.isEmpty ? self.publicURL.map { [$0, $0 + "/", $0 + "/mcp"] } ?? [] : self.jwtAudiences
    }

    /// Throws if a setting lacks another one that it needs.
    func check() throws(MeshError) {
        guard (self.tlsCertificate == nil) == (self.tlsKey == nil) else {
            throw MeshError(.invalidArgument, "--tls-cert and --tls-key go together", hint: "give both, or neither")
        }
        guard self.claims.namespaces.isEmpty || !self.claims.namespaceClaims.isEmpty else {
            throw MeshError(.invalidArgument, "--jwt-namespace needs --jwt-namespace-claim", hint: "such as groups")
        }
        guard self.login.id != nil || self.login == LoginClient() else {
            throw MeshError(
                .invalidArgument, "the --oidc settings need --oidc-client-id",
                hint: "register the dashboard with the identity provider, and give its client id")
        }
        guard
            self.jwtIssuer != nil || self.jwks != nil || !self.jwtAudiences.isEmpty || self.claims != ClaimMapping()
                || self.login.id != nil
        else { return }
        guard let issuer = self.jwtIssuer else {
            throw MeshError(
                .invalidArgument, "the settings for JWTs and the sign-in need --jwt-issuer",
                hint: "give the 'iss' of the identity provider's tokens")
        }
        guard !self.audiences.isEmpty || self.login.id != nil && self.login.token == .id else {
            throw MeshError(
                .invalidArgument, "JWTs need --jwt-audience or --public-url",
                hint: "without an audience, the issuer's tokens for other services would be accepted")
        }
        guard Issuer.isSecure(issuer) || self.jwks != nil && self.login.id == nil else {
            throw MeshError(
                .invalidArgument, "--jwt-issuer is not an https URL or an http URL on loopback",
                hint: "the node reads the issuer's metadata for --oidc-client-id, and when --jwt-jwks is missing")
        }
    }

    static func clientID(_ text: String) throws(InvalidValue) -> String {
        guard text.isEmpty || text.contains(where: \.isWhitespace) else { return text }
        throw InvalidValue("'\(text.prefix(200))' is not a client id")
    }

    static func scope(_ text: String) throws(InvalidValue) -> String {
        guard !text.split(separator: " ").contains("openid") else { return text }
        throw InvalidValue("'\(text.prefix(200))' lacks openid; separate scopes with spaces")
    }

    static func parameters(_ pairs: [String]) throws -> [String: String] {
        try pairs.reduce(into: [:]) { parameters, pair in
            let parts = pair.split(separator: "=", maxSplits: 1).map(String.init)
            guard parts.count == 2 else { throw InvalidValue("'\(pair.prefix(200))' is not NAME=VALUE") }
            guard !LoginClient.ownParameters.contains(parts[0]) else {
                throw InvalidValue("'\(parts[0])' is set by the node")
            }
            guard parameters.updateValue(parts[1], forKey: parts[0]) == nil else {
                throw InvalidValue("'\(parts[0].prefix(200))' is given twice")
            }
        }
    }

    static func claim(_ name: String) throws(InvalidValue) -> String {
        guard name.isEmpty || name.contains(",") else { return name }
        throw InvalidValue("'\(name.prefix(200))' is not the name of one claim")
    }

    /// Reads pairs of a claim's value and its meaning. The value may contain `=`, as an LDAP name does.
    static func meanings<Meaning>(_ pairs: [String], expecting form: String, _ read: (String) -> Meaning?)
        throws -> [String: Meaning]
    {
        try pairs.reduce(into: [:]) { meanings, pair in
            guard let sign = pair.lastIndex(of: "="), sign > pair.startIndex,
                let meaning = read(String(pair[sign...].dropFirst()))
            else { throw InvalidValue("'\(pair.prefix(200))' is not VALUE=\(form)") }
            guard meanings.updateValue(meaning, forKey: String(pair[..<sign])) == nil else {
                throw InvalidValue("'\(pair[..<sign].prefix(200))' is mapped twice")
            }
        }
    }

    /// As browsers write it: in lower case, and without the scheme's default port.
    static func origin(_ text: String) throws(InvalidValue) -> String {
        let url = text.lowercased().dropLast(text.hasSuffix("/") ? 1 : 0)
        for (scheme, port) in [("http://", ":80"), ("https://", ":443")] where url.hasPrefix(scheme) {
            let authority = String(url.dropFirst(scheme.count))
            guard authority.allSatisfy({ $0.isLetter || $0.isNumber || "-._:[]".contains($0) }) else { break }
            _ = try HostPort(parsing: authority, defaultPort: 0)
            return String(url.dropLast(url.hasSuffix(port) ? port.count : 0))
        }
        throw InvalidValue("'\(text.prefix(200))' is not http://HOST[:PORT] or https://HOST[:PORT]")
    }

    static func jwks(_ text: String) throws(InvalidValue) -> String {
        guard !text.contains("://") || Issuer.isSecure(text) else {
            throw InvalidValue("'\(text.prefix(200))' is not a file, an https URL or an http URL on loopback")
        }
        return text
    }
}
