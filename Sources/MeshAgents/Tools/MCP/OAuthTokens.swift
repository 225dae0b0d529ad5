internal import AsyncHTTPClient
internal import FoundationEssentials
internal import MeshAPI
internal import MeshModels
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

/// The access token of one MCP connection. It stays in memory. Error messages lack their subject.
actor OAuthTokens {
    private struct Token {
        var key: APIKey
        var renewal: ContinuousClock.Instant?
    }

    private static let timeout = Duration.seconds(20)

    private let client: OAuthClient
    private let server: Endpoint
    private let http: OutboundClient
    private var token: Token?
    private var fetching: Task<Token, any Error>?
    /// The scopes that the server's refusals have asked for.
    private var demanded: [String] = []

    init(_ client: OAuthClient, for server: Endpoint, http: OutboundClient) {
        (self.client, self.server, self.http) = (client, server, http)
    }

    var latest: APIKey? { self.token?.key }

    /// Concurrent callers share one request for a token.
    func current() async throws -> APIKey {
        if let token, token.renewal.map({ .now < $0 }) ?? true { return token.key }
        let task =
            self.fetching
            ?? Task {
                defer { self.fetching = nil }
                let token = try await self.fetch()
                self.token = token
                return token
            }
        self.fetching = task
        return try await task.value.key
    }

    /// Takes a status and its `WWW-Authenticate`. Returns whether another token may fare better.
    func discard(_ key: APIKey?, after status: UInt, challenge: String) -> Bool {
        let rest = challenge.firstRange(of: "scope=").map { challenge[$0.upperBound...] } ?? ""
        let value =
            rest.hasPrefix("\"") ? rest.dropFirst().prefix { $0 != "\"" } : rest.prefix { $0 != "," && $0 != " " }
        let scopes = self.client.scope == nil ? value.split(separator: " ").map(String.init) : []
        guard status == 401 || (status == 403 && !scopes.isEmpty) else { return false }
        self.demanded = Array(Set(self.demanded + scopes).sorted().prefix(64))
        if self.token?.key == key { self.token = nil }
        return true
    }

    private func fetch() async throws -> Token {
        let secret: APIKey
        do { secret = try self.client.secret.read() } catch {
            throw AgentError(.toolAPIKeyMissing, "needs a client secret: \(error.message)", hint: error.hint)
        }
        let (url, resource) = (try await self.tokenURL(), await self.resource())
        var form = [("grant_type", "client_credentials"), ("resource", resource.name)]
        let scope = self.client.scope ?? Set(resource.scopes + self.demanded).sorted().joined(separator: " ")
        if !scope.isEmpty { form.append(("scope", scope)) }

        let pair = "\(Self.encoded(self.client.id)):\(Self.encoded(secret.revealSecret()))"
        let basic = Data(pair.utf8).base64EncodedString()
        let began = ContinuousClock.now
        var (status, body) = try await self.send(Self.request(posting: form, to: url, basic: basic))
        // Some servers take the credentials only in the form.
        if [400, 401].contains(status) {
            form += [("client_id", self.client.id), ("client_secret", secret.revealSecret())]
            let second = try await self.send(Self.request(posting: form, to: url, basic: nil))
            if second.body["error"] != "invalid_client" { (status, body) = second }
        }
        guard status == 200, let key = body["access_token"]?.string.flatMap(APIKey.init(token:)) else {
            let reason = [body["error"], body["error_description"]].compactMap { $0?.string }.joined(separator: ": ")
            throw AgentError(
                .toolUnavailable,
                "got no token from \(url): HTTP \(status) \(excerpt(of: reason.utf8, hiding: secret))",
                hint: "check oauth.client_id, oauth.scope, and the secret in \(self.client.secret)")
        }
        let lifetime = body["expires_in"].flatMap { Double($0.text) }.flatMap { (0..<1e9).contains($0) ? $0 : nil }
        return Token(key: key, renewal: lifetime.map { began + .seconds($0 * 0.9) })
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
            for place in places {
                let metadata = try await self.send(HTTPClientRequest(url: place.location)).body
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
            throw AgentError(
                .toolUnavailable, "got no token: the issuer \(issuer) publishes no metadata",
                hint: "correct oauth.issuer, or set oauth.token_url instead")
        }
    }

    /// What the token is for, from the server's metadata if it has any (RFC 9728).
    private func resource() async -> (name: String, scopes: [String]) {
        let own = self.server.appending("/").location
        for place in [self.server, self.server.replacingPath("")].map({ $0.wellKnown("oauth-protected-resource") }) {
            guard let metadata = try? await self.send(HTTPClientRequest(url: place.location)).body,
                let name = metadata["resource"]?.string, let named = try? Endpoint(name),
                // Otherwise a server could obtain a token for another.
                own.hasPrefix(named.appending("/").location)
            else { continue }
            return (name, (metadata["scopes_supported"]?.array ?? []).compactMap(\.string))
        }
        return (self.server.location, [])
    }

    private func send(_ request: HTTPClientRequest) async throws -> (status: UInt, body: JSONValue) {
        do {
            return try await withTimeout(Self.timeout) { [http] in
                let response = try await http.execute(request, deadline: .distantFuture)
                let bytes = try await response.body.first(bytes: 256 << 10)
                return (response.status.code, (try? JSON.decode(JSONValue.self, from: bytes)) ?? .null)
            }
        } catch {
            let failure = NetworkFailure(error, hiding: nil)
            let cause = error is TimedOut ? "no answer within \(Self.timeout)" : failure.message
            let place = (try? Endpoint(request.url))?.description ?? "the authorization server"
            throw AgentError(.toolUnavailable, "got no token from \(place): \(cause)", hint: failure.hint)
        }
    }

    private static func request(posting form: [(String, String)], to url: Endpoint, basic: String?) -> HTTPClientRequest
    {
        var request = HTTPClientRequest(url: url.url)
        request.method = .POST
        request.headers = [
            "Content-Type": "application/x-www-form-urlencoded", "Accept": "application/json", "User-Agent": "meshnode",
        ]
        if let basic { request.headers.add(name: "Authorization", value: "Basic \(basic)") }
        request.body = .bytes(ByteBuffer(string: form.map { "\($0)=\(self.encoded($1))" }.joined(separator: "&")))
        return request
    }

    private static func encoded(_ text: String) -> String {
        text.utf8.map { byte in
            let character = Character(Unicode.Scalar(byte))
            let isPlain = byte < 0x80 && (character.isLetter || character.isNumber || "-._~".contains(character))
            return isPlain ? String(character) : (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }
}
