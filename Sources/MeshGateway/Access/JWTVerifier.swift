public import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshPlacement

/// Checks the JWTs of one issuer, and reads the caller from their claims.
public struct JWTVerifier: Sendable {
    /// For clocks that differ, in seconds.
    private static let leeway = 5.0

    let issuer: String
    package var mapping = ClaimMapping()
    package var login = LoginClient()
    private let audiences: [String]
    private let keys: JWKSource

    /// - Parameter jwks: a URL, or the path of a file. Nil takes the URL from the issuer's metadata.
    public init(issuer: String, audiences: [String], jwks: String?, logger: Logger) {
        self.issuer = issuer
        self.audiences = audiences
        self.keys = JWKSource(issuer: issuer, location: jwks, logger: logger)
    }

    /// Follows the issuer's keys until the task is cancelled.
    public func run() async { await self.keys.run() }

    /// The claims of a token that is from the issuer and valid now, for any audience.
    func claims(of token: String) async throws -> JSONValue {
        let claims = try await self.verified(token)
        guard claims["iss"]?.string == self.issuer else { throw Self.refusal("is not from \(self.issuer)") }
        let now = Double(wallClock()) / 1_000
        guard let expires = claims["exp"]?.double, expires < 1e11 else { throw Self.refusal("has no valid 'exp'") }
        guard now < expires + Self.leeway else { throw Self.refusal("has expired") }
        guard claims["nbf"]?.double ?? 0 <= now + Self.leeway else { throw Self.refusal("is not valid yet") }
        return claims
    }

    /// Whether the token was issued to the dashboard's client, for itself.
    func isIDToken(_ claims: JSONValue) -> Bool {
        guard let client = self.login.id else { return false }
        return Self.list(claims["aud"]).contains(client) && claims["azp"]?.string ?? client == client
    }

    /// - Parameters:
    ///   - offered: a JWT. That of a sign-in is followed by `~` and the sign-in's verifier, and may end in `~` and its `UserInfo`.
    ///   - choice: the namespace in which the person wants to act.
    ///   - isSigningIn: a person in several namespaces gets the first, and can choose afterwards.
    func credential(
        for offered: String, choosing choice: String? = nil, in mesh: (any MeshClient)? = nil, isSigningIn: Bool = false
    ) async throws -> Credential {
        var parts = offered.split(separator: "~", omittingEmptySubsequences: false)
        let token = String(parts.removeFirst())
        var claims = try await self.claims(of: token)
        if parts.count > 1, parts.last?.hasPrefix(UserInfo.prefix) == true, let mesh {
            claims = try await UserInfo.opening(parts.removeLast(), in: mesh)?.adding(to: claims, of: token) ?? claims
        }
        if self.login.token != .id || !self.isIDToken(claims) { try self.checkAudience(in: claims) }
        // Signing out puts the ID token into a URL, and so into the browser's history. Alone it must be useless.
        if self.isIDToken(claims), let nonce = claims["nonce"]?.string,
            nonce != LoginRoutes.nonce(of: parts.joined(separator: "~"))
        {
            throw Self.refusal("is an ID token without the verifier of its sign-in")
        }
        let subject = try self.mapping.subject(in: claims)
        let expires = claims["exp"]?.double ?? 0
        func limit(_ name: String) throws(MeshError) -> Int? {
            guard let value = claims[name] else { return nil }
            guard let number = value.integer, number >= 1 else {
                throw Self.refusal("needs a number above 0 in '\(name)'")
            }
            return number
        }
        // A claim of another form must not leave the caller without a namespace.
        let chosen = claims["meshnode_namespace"]
        if let chosen, chosen.string.map({ ActorDefinition.isDottedName($0) }) != true {
            throw Self.refusal("needs the name of one namespace in 'meshnode_namespace'")
        }
        func caller(with grant: RoleGrant) throws -> Caller {
            var caller = Caller(
                id: "jwt:" + subject, role: grant.role,
                agents: grant.role == .admin ? nil : claims["meshnode_agents"].map(Self.list),
                tokensPerDay: try limit("meshnode_tokens_per_day"))
            caller.userTokensPerDay = try limit("meshnode_user_tokens_per_day")
            if let name = grant.namespace { caller.enter(name, as: "jwt:" + subject) }
            return caller
        }
        let grants = try self.mapping.grants(
            in: claims, chosen: chosen?.string, choice: choice, takesFirst: isSigningIn)
        return Credential(
            caller: try caller(with: grants.main), added: try grants.added.map(caller), namespaces: grants.namespaces,
            requestsPerMinute: try limit("meshnode_requests_per_minute"),
            meshRequestsPerMinute: try limit("meshnode_mesh_requests_per_minute"),
            expires: UInt64(expires * 1_000)
        ) { Double(wallClock()) / 1_000 < expires + Self.leeway }
    }

    private func checkAudience(in claims: JSONValue) throws(MeshError) {
        if claims["aud"] == nil, self.mapping.audienceClaim == nil {
            throw MeshError(
                .unauthenticated, "the JWT names no audience",
                hint: "get a token with 'aud', or name another claim with the node's --jwt-audience-claim")
        }
        guard !self.mapping.audiences(in: claims).contains(where: self.audiences.contains) else { return }
        throw Self.refusal(
            self.audiences.isEmpty
                ? "is not the dashboard's, and the node has no --jwt-audience"
                : "is not for the audience \(self.audiences.joined(separator: " or "))")
    }

    /// The claims of a token whose signature is right.
    private func verified(_ token: String) async throws -> JSONValue {
        let parts = token.split(separator: ".", omittingEmptySubsequences: false)
        let decoded = parts.compactMap(SigningKey.bytes(base64URL:))
        guard parts.count == 3, decoded.count == 3, let header = try? JSON.decode(JSONValue.self, from: decoded[0]),
            let algorithm = header["alg"]?.string, header["crit"] == nil
        else { throw Self.refusal("is malformed") }
        let message = Array("\(parts[0]).\(parts[1])".utf8)
        for key in try await self.keys.keys(id: header["kid"]?.string, algorithm: algorithm)
        where key.hasSigned(message, with: algorithm, as: decoded[2]) {
            guard let claims = try? JSON.decode(JSONValue.self, from: decoded[1]) else {
                throw Self.refusal("is malformed")
            }
            return claims
        }
        throw Self.refusal("is not signed with a key of its issuer")
    }

    /// A list of strings, or one string of words.
    static func list(_ claim: JSONValue?) -> [String] {
        claim?.array?.compactMap(\.string) ?? claim?.string?.split(separator: " ").map(String.init) ?? []
    }

    static func refusal(_ reason: String) -> MeshError {
        MeshError(.unauthenticated, "the JWT \(reason)", hint: "get a new token")
    }
}
