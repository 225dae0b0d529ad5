internal import CSodium
internal import FoundationEssentials
internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshModels
internal import Synchronization

/// The dashboard's sign-in: OpenID Connect's code flow with PKCE.
///
/// The node talks to the provider, because a page can keep no client secret and may reach only its own origin. The page
/// keeps all state, so any node can serve any step. There is no cookie that a request of another site could carry.
final class LoginRoutes: RouteGroup {
    private struct Body: Decodable {
        var code: String?
        var verifier: String?
        var refreshToken: String?
        var idToken: String?
        var method: LoginClient.Method?
        var switchesAccount: Bool?

        private enum CodingKeys: String, CodingKey {
            case code, verifier, method
            case refreshToken = "refresh_token"
            case idToken = "id_token"
            case switchesAccount = "switch_account"
        }
    }

    /// One request, with what the provider has just published.
    private struct Step {
        var jwt: JWTVerifier
        var issuer: Issuer
        var body: Body
        /// The origin of the page, whose storage holds the state.
        var origin: String
        var mesh: (any MeshClient)?

        var callback: String { self.origin + DashboardRoutes.callbackPath }

        func url(_ endpoint: String, _ query: [String: String?]) throws(MeshError) -> JSONValue {
            let url = try self.issuer.endpoint(endpoint)
            return .string(url + (url.contains("?") ? "&" : "?") + OAuthForm(query).text)
        }
    }

    /// Anyone can make the node call the provider.
    private static let requestsMax = 32

    private let jwt: JWTVerifier?
    private let requests = Atomic(0)

    init(jwt: JWTVerifier?) { self.jwt = jwt?.login.id == nil ? nil : jwt }

    func register(in routes: inout Routes) {
        routes.add(.get, "/v1/login", label: "login", access: .anyone) { _ in
            .json(["issuer": self.jwt.map { JSONValue.string($0.issuer) } ?? .null])
        }
        let steps: [(String, @Sendable (Step) async throws -> JSONValue)] = [
            ("start", { try Self.start($0) }), ("token", { try await Self.token($0) }),
            ("end", { try await Self.end($0) }),
        ]
        for (name, action) in steps {
            routes.add(.post, "/v1/login/" + name, label: "login", access: .anyone, options: [.body, .uninterrupted]) {
                .json(try await self.perform(action, for: $0), headers: [.cacheControl: "no-store"])
            }
        }
    }

    private func perform(_ action: (Step) async throws -> JSONValue, for request: RoutedRequest) async throws
        -> JSONValue
    {
        guard let jwt = self.jwt else {
            throw MeshError(
                .notFound, "this node has no sign-in", hint: "use an API key, or start it with --oidc-client-id")
        }
        let body: Body = try request.json(like: #"{} or {"code": "...", "verifier": "..."}"#)
        defer { self.requests.subtract(1, ordering: .relaxed) }
        guard self.requests.add(1, ordering: .relaxed).newValue <= Self.requestsMax else {
            throw MeshError(.overloaded, "too many sign-ins wait for the identity provider", hint: "try again later")
        }
        let issuer = try await Issuer(discovering: jwt.issuer, within: LoginClient.timeout)
        return try await action(
            Step(
                jwt: jwt, issuer: issuer, body: body, origin: request.headers[.origin] ?? request.origin,
                mesh: request.policy.namespaces?.mesh))
    }

    /// What follows the token, if the identity provider has its groups only at UserInfo.
    private static func groups(of jwt: String, accessToken: String?, _ step: Step) async throws -> String {
        guard let mesh = step.mesh, let claims = try? await step.jwt.claims(of: jwt),
            let groups = try await UserInfo(
                for: jwt, claims: claims, accessToken: accessToken, mapping: step.jwt.mapping, at: step.issuer)
        else { return "" }
        try await mesh.awaitMesh()
        return try await "~" + groups.sealed(in: mesh)
    }

    private static func start(_ step: Step) throws -> JSONValue {
        let client = step.jwt.login
        let state = Self.random()
        let verifier = Self.random()
        var query: [String: String?] = [
            "response_type": "code", "client_id": client.id, "redirect_uri": step.callback,
            "scope": client.scope(at: step.issuer), "state": state, "nonce": Self.nonce(of: verifier),
            "code_challenge": Self.digest(verifier), "code_challenge_method": "S256",
        ]
        if step.body.switchesAccount == true { query["prompt"] = "login" }
        return [
            "url": try step.url("authorization_endpoint", query.merging(client.parameters) { own, _ in own }),
            "state": .string(state), "verifier": .string(verifier),
        ]
    }

    private static func token(_ step: Step) async throws -> JSONValue {
        let client = step.jwt.login
        let body = step.body
        let form =
            switch (body.code, body.verifier, body.refreshToken) {
            case (let code?, let verifier?, nil):
                [
                    "grant_type": "authorization_code", "code": code, "code_verifier": verifier,
                    "redirect_uri": step.callback,
                ]
            case (nil, _?, let token?): ["grant_type": "refresh_token", "refresh_token": token]
            default: throw MeshError(.invalidArgument, "the body needs 'verifier', and 'code' or 'refresh_token'")
            }
        let (tokens, method) = try await client.post(form, to: step.issuer.endpoint("token_endpoint"), by: body.method)
        // A renewal need not bring a new ID token. The page then keeps its own until that expires.
        if body.code == nil, client.token == .id, tokens["id_token"]?.string == nil {
            return [
                "method": .string(method.rawValue),
                "refresh_token": tokens["refresh_token"] ?? .string(body.refreshToken ?? ""),
            ]
        }
        let needsIdentity = body.code != nil || client.token == .id
        let identity = needsIdentity ? try await Self.identity(in: tokens, step) : .null
        let name = ["name", "preferred_username", "email", "sub"].compactMap { identity[$0]?.string }
            .first { !$0.isEmpty }
        let jwt = tokens[client.token.rawValue + "_token"]?.string ?? ""
        var token = jwt + "~" + (body.verifier ?? "")
        do { token += try await Self.groups(of: jwt, accessToken: tokens["access_token"]?.string, step) } catch {
            guard (try? await step.jwt.credential(for: token, in: step.mesh, isSigningIn: true)) != nil else {
                throw error
            }
        }
        let credential: Credential
        do { credential = try await step.jwt.credential(for: token, in: step.mesh, isSigningIn: true) } catch var error
            as AccessError
        {
            error.message = "\(printable(name ?? "this account")) has no access: \(error.message)"
            throw error
        } catch var error as MeshError where error.code == .unauthenticated && client.token == .access {
            error.hint = "the access token must be a JWT for the node's --jwt-audience; otherwise use --oidc-token id"
            throw error
        }
        // A duration, since the clock of a person's computer may be wrong.
        let seconds = (Int(credential.expires ?? 0) - Int(wallClock())) / 1_000
        let answer: [String: JSONValue?] = [
            "token": .string(token), "expires_in": .integer(max(0, seconds)), "name": name.map(JSONValue.string),
            "method": .string(method.rawValue),
            "namespaces": credential.namespaces.isEmpty
                ? nil : JSONValue.array(credential.namespaces.map(JSONValue.string)),
            // Only the first is sure to have a nonce, which makes it safe in the URL for signing out.
            "id_token": body.code == nil ? nil : tokens["id_token"]?.string.map(JSONValue.string),
            "refresh_token": tokens["refresh_token"]?.string.map(JSONValue.string),
        ]
        return .object(answer.compactMapValues(\.self))
    }

    /// The claims of the ID token (OpenID Connect Core, 3.1.3.7).
    private static func identity(in tokens: JSONValue, _ step: Step) async throws -> JSONValue {
        let hint = "sign in again, or check the node's clock and its settings for the provider"
        guard let token = tokens["id_token"]?.string else {
            throw MeshError(.unauthenticated, "the identity provider sent no ID token", hint: hint)
        }
        let claims: JSONValue
        do { claims = try await step.jwt.claims(of: token) } catch var error as MeshError
            where error.code == .unauthenticated
        {
            error.hint = hint
            throw error
        }
        guard step.jwt.isIDToken(claims) else {
            throw MeshError(.unauthenticated, "the ID token is for another client", hint: hint)
        }
        if step.body.code != nil, claims["nonce"]?.string != step.body.verifier.map(Self.nonce) {
            throw MeshError(.unauthenticated, "the ID token belongs to another sign-in", hint: "sign in again")
        }
        return claims
    }

    /// Revokes the refresh token, and names the page that ends the session at the provider.
    private static func end(_ step: Step) async throws -> JSONValue {
        let client = step.jwt.login
        if let token = step.body.refreshToken, let url = try? step.issuer.endpoint("revocation_endpoint") {
            // The page has forgotten the token, and the session must end even if this fails.
            _ = try? await client.post(
                ["token": token, "token_type_hint": "refresh_token"], to: url, by: step.body.method)
        }
        // `logout_uri` is Cognito's name for the parameter before it.
        let query = [
            "client_id": client.id, "id_token_hint": step.body.idToken, "post_logout_redirect_uri": step.origin + "/ui",
            "logout_uri": step.origin + "/ui",
        ]
        return ["url": (try? step.url("end_session_endpoint", query)) ?? .null]
    }

    /// Derived from the verifier, so that a stolen code is useless also at a provider that ignores PKCE.
    static func nonce(of verifier: String) -> String { Self.digest("nonce " + verifier) }

    private static func random() -> String { Self.text((0..<32).map { _ in UInt8.random(in: 0...255) }) }

    private static func digest(_ text: String) -> String { Self.text(sha256(text)) }

    private static func text(_ bytes: [UInt8]) -> String {
        Data(bytes).base64EncodedString().replacing("+", with: "-").replacing("/", with: "_").replacing("=", with: "")
    }
}

func sha256(_ text: String) -> [UInt8] {
    var digest = [UInt8](repeating: 0, count: 32)
    let bytes = Array(text.utf8)
    // Both arrays outlive the call, and the digest has the length that it writes.
    _ = unsafe crypto_hash_sha256(&digest, bytes, UInt64(bytes.count))
    return digest
}
