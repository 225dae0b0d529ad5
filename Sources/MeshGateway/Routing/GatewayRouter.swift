internal import HTTPTypes
internal import Hummingbird
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshSupport
internal import NIOCore

/// Hummingbird's router with the gateway's middleware and routes. It turns every request into a response.
struct GatewayRouter: Sendable {
    let messageLane: MessageLane?
    let authenticator: Authenticator
    /// For the clients' connections that have not sent their token yet.
    let strangerPlaces: Permits
    private let responder: RouterResponder<GatewayContext>
    private let dialects: [any Dialect]

    init(
        _ groups: [any RouteGroup], authenticator: Authenticator, limits: HTTPGateway.Limits,
        metrics: PrometheusRegistry
    ) {
        self.authenticator = authenticator
        self.strangerPlaces = Permits(max(1, limits.connectionsMax / 4))
        var routes = Routes()
        let openAPI = OpenAPIRoutes()
        routes.add(openAPI)
        ResourceMetadataRoutes(jwt: authenticator.policy.jwt).register(in: &routes)
        LoginRoutes(jwt: authenticator.policy.jwt).register(in: &routes)
        for group in groups { routes.add(group) }
        routes.addList()
        self.dialects = routes.dialects
        self.messageLane = MessageLane(groups, routes.all, authenticator: authenticator, limits: limits)
        let origins = Origins(authenticator: authenticator)
        let router = Router(context: GatewayContext.self)
        router.add(middleware: RequestMetrics(registry: metrics))
        router.add(middleware: CORSHeaders(origins: origins))
        router.add(middleware: ErrorResponses(dialects: routes.dialects))
        router.add(middleware: RequestLimits(limits: limits))
        router.add(middleware: OriginCheck(origins: origins))
        router.add(middleware: UnknownRoutes(routes.all, authenticator))
        for route in routes.all {
            for method in route.method == .get ? [.get, .head] : [route.method] {
                router.on(
                    RouterPath(route.path), method: method,
                    responder: RouteResponder(
                        route: route, audit: RouteAudit(route), authenticator: authenticator, limits: limits))
            }
        }
        openAPI.describe(routes.all)
        self.responder = router.buildResponder()
    }

    /// Throws only if the body is not valid HTTP.
    @concurrent
    func respond(to request: Request, _ exchange: Exchange) async throws -> Response {
        try await self.responder.respond(
            to: self.dialects.reduce(request) { $1.normalized($0) }.markingEmptySegments(),
            context: GatewayContext(source: exchange))
    }
}

/// Checks a request and its caller against the route, reads its body, and calls the handler.
private struct RouteResponder: HTTPResponder {
    let route: Route
    let audit: RouteAudit?
    let authenticator: Authenticator
    let limits: HTTPGateway.Limits

    @concurrent
    func respond(to request: Request, context: GatewayContext) async throws -> Response {
        let exchange = context.exchange
        let credential = try await self.authenticator.credential(of: request, on: self.route)
        // Where a token is required, a page that lacks it reaches only routes that reveal no data.
        if self.authenticator.token == nil, self.route.access != .anyone {
            try Origins(authenticator: self.authenticator).checkHost(of: request)
        }
        let parameters = try context.pathParameters(of: self.route.path)
        exchange.label = self.route.label
        var callers = try await self.authenticator.admit(credential, to: self.route)
        exchange.connection?.close(unless: credential.isValid)
        // A rate alone would let a user's streams add up without end.
        if let limit = credential.userRequestsPerMinute {
            exchange.hold(try self.authenticator.policy.usersRequests.take(for: credential.caller, limit: limit))
        }
        let query = self.route.options.contains(.unreadQuery) ? nil : request.uri.query
        var routed = try RoutedRequest(
            parameters: parameters, headers: request.headers, query: query, accepted: self.route.query)
        routed.connection = exchange.connection
        routed.frame = exchange.frame
        routed.authority = request.head.authority
        routed.credential = credential
        routed.policy = self.authenticator.policy
        callers = try self.reaching(callers, targetOf: routed)
        try await self.route.checkSession(of: routed)
        routed.makeBaseURL = { self.authenticator.baseURL(of: request) }
        if !self.route.options.isDisjoint(with: [.body, .largeBody]) {
            try routed.checkIsUncompressed()
            let limit = self.route.options.contains(.body) ? self.limits.bodyBytesMax : self.limits.largeBodyBytesMax
            routed.body = try await exchange.body.collect(upTo: limit, within: self.limits.bodyTimeout)
        }
        if self.route.options.contains(.upload) {
            routed.upload = { try await exchange.body.piece(within: self.limits.bodyTimeout) }
        }
        if !self.route.options.contains(.uninterrupted) { exchange.allowCancellation() }
        do { return try await self.respond(to: routed, asOneOf: callers) } catch var error as AccessError
            where credential.caller.browser != nil && error.hint.contains("'meshnode ")
        {
            // A command is for operators, and may name the backend's key.
            error.hint = ""
            throw error
        }
    }

    /// The callers whose namespace has what the path names. Throws if there is none.
    private func reaching(_ callers: [Caller], targetOf request: RoutedRequest) throws -> [Caller] {
        var request = request
        var reaching = [Caller]()
        var refusal = (any Error)?.none
        for caller in callers {
            request.acting = caller
            do {
                try self.route.checkTarget(of: request)
                reaching.append(caller)
            } catch { refusal = refusal ?? error }
        }
        if reaching.isEmpty, let refusal { throw refusal }
        return reaching
    }

    /// Only reads and answers have several callers. They change nothing before they refuse, so they can be repeated.
    private func respond(to request: RoutedRequest, asOneOf callers: [Caller]) async throws -> Response {
        var refusal: (any Error)?
        for caller in callers {
            var request = request
            request.acting = caller
            request.acting?.onlyReadsRuns = self.route.readsRun
            do {
                return try await AuditLog.$caller.withValue(caller) {
                    if let audit = self.audit { return try await audit.respond(to: request) }
                    return try await self.route.handler(request)
                }
            } catch {
                guard callers.count > 1 else { throw error }
                let status = HTTPFailure(unexpected: error).status
                guard status == .forbidden || status == .notFound else { throw error }
                // A 403 names the rule, so it says more than another caller's 404.
                if refusal.map({ HTTPFailure(unexpected: $0).status == .notFound && status == .forbidden }) ?? true {
                    refusal = error
                }
            }
        }
        guard let refusal else { preconditionFailure("\(self.route.path) was admitted without a caller") }
        throw refusal
    }
}

/// Answers 405 for a known path with another method, and 404 otherwise. Hummingbird reports both as 404.
/// A caller without credentials gets 401 instead.
private struct UnknownRoutes: RouterMiddleware {
    /// Has a `GET` route for each path, which throws that path's 405.
    private let paths: RouterResponder<GatewayContext>
    private let authenticator: Authenticator

    init(_ routes: [Route], _ authenticator: Authenticator) {
        self.authenticator = authenticator
        let router = Router(context: GatewayContext.self)
        for (path, routes) in Dictionary(grouping: routes, by: \.path) {
            let allowed = routes.map(\.method.rawValue).joined(separator: ", ")
            router.get(RouterPath(path)) { _, context -> Response in
                _ = try context.pathParameters(of: path)
                throw HTTPFailure(
                    .methodNotAllowed, "method_not_allowed",
                    "\(context.exchange.path.prefix(200)) does not take \(context.exchange.method)",
                    hint: "use \(allowed)", headers: [.allow: allowed])
            }
        }
        self.paths = router.buildResponder()
    }

    @concurrent
    func handle(_ request: Request, context: GatewayContext, next: Next) async throws -> Response {
        do { return try await next(request, context) } catch is HTTPError {
            if !context.exchange.isHealthCheck, !ChannelRoutes.covers(context.exchange.path) {
                _ = try await self.authenticator.credential(of: request, for: .read)
            }
            var head = request.head
            head.method = .get
            _ = try await self.paths.respond(to: Request(head: head, body: request.body), context: context)
            throw context.notFound
        }
    }
}

extension GatewayContext {
    fileprivate var notFound: HTTPFailure {
        let path = self.exchange.path
        return HTTPFailure(
            .notFound, MeshError.Code.notFound.rawValue, "there is no \(path.prefix(200))",
            hint: path.hasPrefix("/v1/")
                ? "GET /openapi.json lists the routes" : "the routes begin with /v1/, such as /v1/status")
    }

    /// The decoded values of `{name}`, and the undecoded value of `**`. A path with an invalid value is not found.
    fileprivate func pathParameters(of pattern: String) throws(HTTPFailure) -> [String: String] {
        var values: [String: String] = [:]
        for (name, value) in self.parameters where name != Hummingbird.Parameters.recursiveCaptureKey {
            guard let decoded = percentDecoded(value) else { throw self.notFound }
            values[String(name)] = decoded
        }
        guard pattern.hasSuffix("**") else { return values }
        let slash = UInt8(ascii: "/")
        let depth = pattern.utf8.count { $0 == slash }
        let parts = self.exchange.path.utf8.split(separator: slash, maxSplits: depth, omittingEmptySubsequences: false)
        guard let rest = parts.last, !rest.isEmpty else { throw self.notFound }
        values["**"] = String(rest)
        return values
    }
}

extension Request {
    /// Hummingbird skips empty segments, so `/v1/status/` would match `/v1/status`. This writes them as `%`, which
    /// equals no literal segment and is no valid parameter; only `**` accepts it.
    fileprivate func markingEmptySegments() -> Request {
        let path = self.uri.path
        let slash = UInt8(ascii: "/")
        guard
            path.utf8.last == slash
                || zip(path.utf8, path.utf8.dropFirst()).contains(where: { $0 == slash && $1 == slash })
        else { return self }
        var head = self.head
        head.path =
            path.split(separator: "/", omittingEmptySubsequences: false).dropFirst().map {
                $0.isEmpty ? "/%" : "/\($0)"
            }
            .joined() + (self.uri.query.map { "?" + $0 } ?? "")
        return Request(head: head, body: self.body)
    }
}
