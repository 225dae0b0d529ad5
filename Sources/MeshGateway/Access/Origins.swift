internal import HTTPTypes
internal import Hummingbird
internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import Synchronization

/// Decides which web pages may use one listener.
struct Origins: Sendable {
    let authenticator: Authenticator

    private var policy: AccessPolicy { self.authenticator.policy }

    /// Whether a page of another origin may read the response. `*` never covers a listener without a token.
    func shares(with origin: String) -> Bool {
        self.policy.origins.contains(origin.lowercased())
            || self.policy.origins.contains("*") && self.authenticator.token != nil
    }

    func checkOrigin(of request: Request) throws(AccessError) {
        guard let origin = request.headers[.origin]?.lowercased(), !self.isExempt(request) else { return }
        // Either scheme, since a proxy may end TLS.
        let own = ["http://", "https://"].map { $0 + (request.head.authority?.lowercased() ?? "") }
        guard !own.contains(origin), origin != self.policy.publicURL, !self.shares(with: origin) else { return }
        throw AccessError(
            .forbidden, "pages of the origin '\(origin.prefix(200))' may not use this node",
            hint: "start the node with --cors-origin and that origin")
    }

    /// Whether a request with the admin token may have any `Origin`. A page cannot send that token to another origin
    /// without a preflight request, which is checked. MCP requires the check of every request.
    private func isExempt(_ request: Request) -> Bool {
        guard let token = self.authenticator.token, request.uri.path.split(separator: "/").first != "mcp",
            let header = request.headers[.authorization], let offered = BearerToken.offered(in: header)
        else { return false }
        return token.matches(offered)
    }

    /// Guards a listener without a token against DNS rebinding, in which a page's own name is pointed at this node.
    func checkHost(of request: Request) throws(AccessError) {
        guard let authority = request.head.authority else { return }
        // Programs send any host name to a Unix socket.
        let isBrowser = request.headers[.origin] != nil || request.headers[.userAgent]?.hasPrefix("Mozilla/") == true
        guard isBrowser else { return }
        let host = Self.host(of: authority.lowercased())
        let known = (self.policy.origins + [self.policy.publicURL ?? ""]).compactMap {
            $0.split(separator: "/").last.map { Self.host(of: String($0)) }
        }
        // Nobody can register an address, a name without a dot, or a name below `localhost`.
        let isAddress = host.hasPrefix("[") || host.allSatisfy { $0 == "." || $0.isNumber }
        guard !isAddress, host.contains("."), !host.hasSuffix(".localhost"), !known.contains(host) else { return }
        throw AccessError(
            .forbidden, "this node does not know the host name '\(host.prefix(200))'",
            hint: "use its IP address, or start it with --public-url and that name")
    }

    private static func host(of authority: String) -> String {
        authority.hasPrefix("[") ? authority : String(authority.prefix { $0 != ":" })
    }
}

/// Adds the CORS headers for an allowed origin, also to errors.
struct CORSHeaders: RouterMiddleware {
    let origins: Origins

    @concurrent
    func handle(_ request: Request, context: GatewayContext, next: Next) async throws -> Response {
        var response = try await next(request, context)
        guard !self.origins.authenticator.policy.origins.isEmpty else { return response }
        response.headers.append(HTTPField(name: .vary, value: "Origin"))
        guard let origin = request.headers[.origin], self.origins.shares(with: origin) else { return response }
        response.headers[.accessControlAllowOrigin] = origin
        response.headers[.accessControlExposeHeaders] = "*"
        return response
    }
}

/// Refuses a request from a page that is not allowed, and answers the preflight request of one that is.
final class OriginCheck: RouterMiddleware {
    private let origins: Origins
    private let began = ContinuousClock.now
    private let logLimit = Mutex(RateLimit(pause: .seconds(10), burst: 10))

    init(origins: Origins) { self.origins = origins }

    @concurrent
    func handle(_ request: Request, context: GatewayContext, next: Next) async throws -> Response {
        do { try self.origins.checkOrigin(of: request) } catch {
            // The browser hides this response from the page.
            let now = Instant(nanoseconds: 0) + (ContinuousClock.now - self.began)
            if self.logLimit.withLock({ $0.allows(at: now) }) {
                context.logger.warning("\(printable(error.message))", metadata: ["hint": "\(error.hint)"])
            }
            throw error
        }
        guard request.method == .options, request.headers[.origin] != nil,
            let method = request.headers[.accessControlRequestMethod]
        else { return try await next(request, context) }
        var headers: HTTPFields = [.accessControlAllowMethods: method, .accessControlMaxAge: "600"]
        headers[.accessControlAllowHeaders] = request.headers[.accessControlRequestHeaders]
        return Response(status: .noContent, headers: headers)
    }
}
