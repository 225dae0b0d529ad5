internal import MeshAPI

/// The access token for one MCP server or model, renewed when it is due or refused. It stays in memory.
package actor AccessTokens {
    private static let demandedScopesMax = 64

    struct Token {
        var key: APIKey
        var renewal: ContinuousClock.Instant?
    }

    private let fetch: @Sendable (_ scopes: [String]) async throws -> Token
    /// The server chooses the scopes.
    private let takesScopes: Bool
    /// A stored client secret. Its tokens end when it is changed or deleted.
    private let stored: APIKey.Source?
    private var token: Token?
    /// A program that has printed a token is set up right, so its later failures may pass.
    private(set) var hasWorked = false
    private var fetching: Task<Token, any Error>?
    /// The scopes that the server's refusals have asked for.
    private var demanded: [String] = []

    /// `server` is an MCP server. It is nil for a model, which publishes no metadata.
    package init(_ client: OAuthClient, for server: Endpoint?, http: OutboundClient) {
        self.fetch = { try await OAuthGrant(client: client, server: server, http: http).fetch(demanded: $0) }
        self.takesScopes = client.scope == nil
        self.stored = client.secret.reference == nil ? nil : client.secret
    }

    init(_ command: TokenCommand, run: @escaping ToolProgram.Runner) {
        self.fetch = { _ in try await command.fetch(using: run) }
        self.takesScopes = false
        self.stored = nil
    }

    package var latest: APIKey? { self.token?.key }

    /// Concurrent callers share one request for a token. The message of an `AgentError` lacks its subject.
    package func current() async throws -> APIKey {
        if let stored {
            let secret = try await OAuthGrant.secret(stored)
            if self.token?.key.stored.contains(secret.value) == false { self.token = nil }
        }
        if let token, token.renewal.map({ .now < $0 }) ?? true { return token.key }
        let task =
            self.fetching
            ?? Task {
                defer { self.fetching = nil }
                let token = try await self.fetch(self.demanded)
                self.token = token
                self.hasWorked = true
                return token
            }
        self.fetching = task
        return try await task.value.key
    }

    /// Takes a status and its `WWW-Authenticate`. Returns whether another token may fare better.
    package func discard(_ key: APIKey?, after status: UInt, challenge: String) -> Bool {
        let rest = challenge.firstRange(of: "scope=").map { challenge[$0.upperBound...] } ?? ""
        let value =
            rest.hasPrefix("\"") ? rest.dropFirst().prefix { $0 != "\"" } : rest.prefix { $0 != "," && $0 != " " }
        let scopes = self.takesScopes ? value.split(separator: " ").map(String.init) : []
        guard status == 401 || (status == 403 && !scopes.isEmpty) else { return false }
        self.demanded = Array(Set(self.demanded + scopes).sorted().prefix(Self.demandedScopesMax))
        self.discard(key)
        return true
    }

    func discard(_ key: APIKey?) { if self.token?.key == key { self.token = nil } }
}
