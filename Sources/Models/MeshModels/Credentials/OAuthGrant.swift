internal import AsyncHTTPClient
internal import FoundationEssentials
internal import MeshAPI
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

/// Asks an authorization server for an access token. Error messages lack their subject.
///
/// A failure that may pass is a `TokenOutage`.
struct OAuthGrant: Sendable {
    private struct Answer {
        let status: UInt
        let body: JSONValue
        let pause: Duration?

        var isOutage: Bool { self.status == 408 || self.status == 429 || self.status >= 500 }
    }

    private static let timeout = Duration.seconds(20)
    /// A token is renewed after this part of its lifetime.
    private static let renewalShare = 0.9

    let client: OAuthClient
    /// The MCP server. Nil for a model.
    let server: Endpoint?
    let http: OutboundClient

    func fetch(demanded: [String]) async throws -> AccessTokens.Token {
        _ = try await Self.secret(self.client.secret)
        let url = try await self.tokenURL()
        let resource = await self.resource()
        var secret = try await Self.secret(self.client.secret.sent(to: url.location))
        // Basic authentication encodes the secret twice.
        secret = secret.hiding(stored: secret.stored.map(percentEncoded))
        // Entra's v2 endpoint takes the resource from such a scope, and refuses another.
        let isInScope = self.client.scope?.hasSuffix("/.default") == true && !url.directory.hasSuffix("/oauth2/token")
        let form = [
            ("grant_type", "client_credentials"), ("audience", self.client.audience ?? ""),
            ("resource", self.client.resource ?? (isInScope || self.client.audience != nil ? "" : resource.name)),
            ("scope", self.client.scope ?? Set(resource.scopes + demanded).sorted().joined(separator: " ")),
        ].filter { !$0.1.isEmpty }
        let began = ContinuousClock.now
        var answer = try await self.post(form, to: url, secret: secret)
        // Auth0 has its own name for the resource.
        if answer.body["error_description"]?.text.lowercased().contains("audience") == true,
            self.client.audience == nil, let name = form.first(where: { $0.0 == "resource" })?.1
        {
            answer = try await self.post(form + [("audience", name)], to: url, secret: secret)
        }
        let (status, body) = (answer.status, answer.body)
        guard status == 200, let key = body["access_token"]?.string.flatMap(APIKey.init(token:)) else {
            let reason = OAuthForm.reason(in: body)
            let message = "got no token from \(url): HTTP \(status) \(excerpt(of: reason.utf8, hiding: secret))"
            if answer.isOutage { throw TokenOutage(message: message, pause: answer.pause) }
            throw AgentError(
                .toolUnavailable, message,
                hint:
                    "check oauth.client_id, oauth.scope, oauth.audience, oauth.resource, and the secret in \(self.client.secret)"
            )
        }
        let lifetime = body["expires_in"].flatMap { Double($0.text) }.flatMap { (0..<1e9).contains($0) ? $0 : nil }
        return AccessTokens.Token(
            key: secret.stored.isEmpty ? key : key.hiding(stored: [key.value, secret.value]),
            renewal: lifetime.map { began + .seconds($0 * Self.renewalShare) })
    }

    static func secret(_ source: APIKey.Source) async throws(AgentError) -> APIKey {
        do { return try await source.resolve() } catch {
            if error.has(.secretUnavailable) { throw error }
            throw AgentError(.toolAPIKeyMissing, "needs a client secret: \(error.message)", hint: error.hint)
        }
    }

    private func post(_ form: [(String, String)], to url: Endpoint, secret: APIKey) async throws -> Answer {
        let basic = OAuthForm.basic(id: self.client.id, secret: secret.revealSecret())
        let first = try await self.send(OAuthForm(ordered: form).request(to: url.url, basic: basic))
        guard [400, 401].contains(first.status) else { return first }
        // Some servers take the credentials only in the form.
        let form = form + [("client_id", self.client.id), ("client_secret", secret.revealSecret())]
        let second = try await self.send(OAuthForm(ordered: form).request(to: url.url, basic: nil))
        return second.body["error"] == "invalid_client" ? first : second
    }

    /// From the issuer's metadata (RFC 8414, or OpenID Connect Discovery).
    private func tokenURL() async throws -> Endpoint {
        switch self.client.authority {
        case .tokenURL(let url): return url
        case .issuer(let issuer):
            let places = [
                issuer.wellKnown("oauth-authorization-server"), issuer.wellKnown("openid-configuration"),
                issuer.appending("/.well-known/openid-configuration"),
            ]
            var outage: TokenOutage?
            for place in places {
                let answer = try await self.send(HTTPClientRequest(url: place.location))
                if answer.isOutage {
                    outage = TokenOutage(
                        message: "got no token: \(place) answered HTTP \(answer.status)", pause: answer.pause)
                }
                let metadata = answer.body
                guard let url = try? Endpoint(metadata["token_endpoint"]?.string ?? ""),
                    let named = try? Endpoint(metadata["issuer"]?.string ?? "")
                else { continue }
                guard named.appending("/").location == issuer.appending("/").location else {
                    throw AgentError(
                        .toolUnavailable, "got no token: the metadata at \(place) belongs to the issuer \(named)",
                        hint: "correct oauth.issuer")
                }
                return url
            }
            if let outage { throw outage }
            throw AgentError(
                .toolUnavailable, "got no token: the issuer \(issuer) publishes no metadata",
                hint: "correct oauth.issuer, or set oauth.token_url instead")
        }
    }

    /// What the token is for, from the server's metadata if it has any (RFC 9728).
    private func resource() async -> (name: String, scopes: [String]) {
        guard let server else { return ("", []) }
        let own = server.appending("/").location
        for place in [server, server.replacingPath("")].map({ $0.wellKnown("oauth-protected-resource") }) {
            guard let metadata = try? await self.send(HTTPClientRequest(url: place.location)).body,
                let name = metadata["resource"]?.string, let named = try? Endpoint(name),
                // Otherwise a server could obtain a token for another.
                own.hasPrefix(named.appending("/").location)
            else { continue }
            return (name, (metadata["scopes_supported"]?.array ?? []).compactMap(\.string))
        }
        return (server.location, [])
    }

    private func send(_ request: HTTPClientRequest) async throws -> Answer {
        do {
            return try await withTimeout(Self.timeout) { [http] in
                let response = try await http.execute(request, deadline: .distantFuture)
                let bytes = try await response.body.first(bytes: 256 << 10)
                return Answer(
                    status: response.status.code, body: (try? JSON.decode(JSONValue.self, from: bytes)) ?? .null,
                    pause: response.headers.retryAfter(isLimited: false))
            }
        } catch {
            let failure = NetworkFailure(error, hiding: nil)
            let cause = error is TimedOut ? "no answer within \(Self.timeout)" : failure.message
            let place = (try? Endpoint(request.url))?.description ?? "the authorization server"
            throw TokenOutage(message: "got no token from \(place): \(cause)", hint: failure.hint)
        }
    }
}
