internal import AsyncHTTPClient
internal import MeshAPI
internal import NIOHTTP1
internal import Synchronization

/// Authenticates a node's requests to models. Models with the same `oauth` or `token` share a token.
final class ModelCredentials: Sendable {
    private static let cachedMax = 1_024

    private let http: OutboundClient
    private let run: ToolProgram.Runner
    private let cache = Mutex<[[String]: AccessTokens]>([:])

    init(http: OutboundClient, run: @escaping ToolProgram.Runner) { (self.http, self.run) = (http, run) }

    /// The key is returned so that the request's credentials can be removed from the response.
    ///
    /// Throws a `NetworkFailure` if a token may come later, and otherwise an `AgentError` that lacks its subject.
    func request(posting body: JSONValue, to endpoint: Endpoint, _ access: ModelAccess, adding: [String: String] = [:])
        async throws -> (request: HTTPClientRequest, key: APIKey?)
    {
        let key = try await self.key(for: access)
        var request = HTTPClientRequest(posting: body, to: endpoint, key: key, in: access.keyHeader)
        request.headers.add(contentsOf: adding.map { ($0.key, $0.value) })
        let (others, stored) = try await access.headers.add(to: &request)
        guard key != nil || !(others + stored).isEmpty else { return (request, nil) }
        var hidden = APIKey.hiding(others, inErrors: [], beside: key).hiding(stored: stored)
        hidden.sent = body
        return (request, hidden)
    }

    /// Returns whether a new token may fare better. Some servers answer an expired one with 403.
    func discard(_ key: APIKey?, of access: ModelAccess, after status: UInt) async -> Bool {
        guard [401, 403].contains(status), let tokens = self.tokens(for: access) else { return false }
        await tokens.discard(key)
        return true
    }

    private func key(for access: ModelAccess) async throws -> APIKey? {
        if case .key(let source)? = access.credential { return try await source.resolve() }
        let tokens = self.tokens(for: access)
        do { return try await tokens?.current() } catch let outage as TokenOutage {
            throw NetworkFailure(.other, outage.message, hint: outage.hint)
        } catch let error as AgentError {
            if error.has(.modelProviderUnavailable) { throw NetworkFailure(.other, error.message, hint: error.hint) }
            if error.has(.secretUnavailable) { throw error }
            if case .command? = access.credential, await tokens?.hasWorked == true {
                throw NetworkFailure(.other, error.message, hint: error.hint)
            }
            throw AgentError(
                error.has(.toolAPIKeyMissing) ? .apiKeyMissing : .modelAuthenticationFailed, error.message,
                hint: error.hint)
        }
    }

    private func tokens(for access: ModelAccess) -> AccessTokens? {
        func shared(_ identity: [String], _ make: () -> AccessTokens) -> AccessTokens? {
            self.cache.withLock { cache in
                if cache.count > Self.cachedMax { cache.removeAll() }
                if cache[identity] == nil { cache[identity] = make() }
                return cache[identity]
            }
        }
        switch access.credential {
        case .oauth(let client): return shared(client.identity) { AccessTokens(client, for: nil, http: self.http) }
        case .command(let command): return shared(command.identity) { AccessTokens(command, run: self.run) }
        case .key, nil: return nil
        }
    }
}
