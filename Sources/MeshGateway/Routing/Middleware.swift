internal import HTTPTypes
internal import Hummingbird
internal import Logging
internal import MeshCore
internal import Metrics
internal import NIOHTTP1

typealias Next = @concurrent (Request, GatewayContext) async throws -> Response

/// Counts and times requests by route.
struct RequestMetrics: RouterMiddleware {
    /// The metrics of one route and status.
    struct Series: Sendable {
        let counter: Counter
        let timer: Metrics.Timer

        func record(since start: ContinuousClock.Instant) {
            self.counter.increment()
            self.timer.recordNanoseconds((ContinuousClock.now - start).nanoseconds)
        }
    }

    /// Counted when the caller hung up before the response, as nginx does.
    private static let hungUpStatus = 499

    let registry: PrometheusRegistry

    @concurrent
    func handle(_ request: Request, context: GatewayContext, next: Next) async throws -> Response {
        let start = ContinuousClock.now
        let response = try await next(request, context)
        let status = context.exchange.isHungUp ? Self.hungUpStatus : response.status.code
        self.record(context.exchange.label, status: status, since: response.head.isEventStream ? nil : start)
        return response
    }

    /// A request without a `start` is counted but not timed.
    func record(_ route: String, status: Int, since start: ContinuousClock.Instant?) {
        self.counter(route, status: status).increment()
        guard let start else { return }
        self.timer(route).recordNanoseconds((ContinuousClock.now - start).nanoseconds)
    }

    /// For a caller that records many such requests, since finding a series costs more than adding to it.
    func series(_ route: String, status: Int) -> Series {
        Series(counter: self.counter(route, status: status), timer: self.timer(route))
    }

    private func counter(_ route: String, status: Int) -> Counter {
        Counter(
            label: "meshnode_http_requests", dimensions: [("route", route), ("status", "\(status)")],
            factory: self.registry)
    }

    private func timer(_ route: String) -> Metrics.Timer {
        Metrics.Timer(label: "meshnode_http_request", dimensions: [("route", route)], factory: self.registry)
    }
}

/// Turns errors into responses with the JSON error body.
struct ErrorResponses: RouterMiddleware {
    let dialects: [any Dialect]

    @concurrent
    func handle(_ request: Request, context: GatewayContext, next: Next) async throws -> Response {
        do {
            return try await next(request, context)
        } catch let error as HTTPParserError {
            // The server answers it and closes the connection.
            throw error
        } catch {
            var failure = HTTPFailure(unexpected: error)
            if failure.status == .internalServerError {
                context.logger.error(
                    "request failed", metadata: ["route": "\(context.exchange.label)", "error": "\(error)"])
            }
            let path = context.exchange.path
            // Such clients show only the message.
            if failure.status == .notFound, self.dialects.contains(where: { $0.covers("/v1" + path) }) {
                failure.message += "; the base URL must end with /v1"
            }
            guard let dialect = self.dialects.first(where: { $0.covers(path) }) else { return failure.response }
            return await dialect.response(to: failure, for: request, at: path) {
                try? await context.exchange.body.collect(upTo: 64 << 10, within: .seconds(1))
            }
        }
    }
}

/// Refuses a target that is too long, and any request but a health check on a connection over the limit.
struct RequestLimits: RouterMiddleware {
    let limits: HTTPGateway.Limits

    @concurrent
    func handle(_ request: Request, context: GatewayContext, next: Next) async throws -> Response {
        let exchange = context.exchange
        guard exchange.path.utf8.count + (request.uri.query?.utf8.count ?? 0) <= self.limits.targetBytesMax else {
            throw MeshError(.invalidArgument, "the target has more than \(self.limits.targetBytesMax) bytes")
        }
        let isWorker = exchange.path == "/v1/workers/connect"
        guard exchange.isHealthCheck || exchange.connection?.takeSlot(isWorker: isWorker) ?? true else {
            throw MeshError(
                .unavailable, "this listener is at its limit of \(self.limits.connectionsMax) connections",
                hint: "retry later, ask another node, or raise the node's --max-connections and its open file limit",
                retryAfter: .seconds(1))
        }
        return try await next(request, context)
    }
}
