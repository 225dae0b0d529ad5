internal import HTTPTypes
internal import Hummingbird
internal import Logging
internal import Synchronization

/// What the middleware and the routes know about a request.
struct GatewayContext: RequestContext {
    typealias Source = Exchange

    var coreContext: CoreRequestContextStorage
    let exchange: Exchange

    init(source: Exchange) {
        self.coreContext = CoreRequestContextStorage(source: source)
        self.exchange = source
    }
}

/// One request on its way through the gateway.
final class Exchange: RequestContextSource, Sendable {
    let method: HTTPRequest.Method
    /// As it was received: empty segments and percent-encoding are kept.
    let path: String
    let body: BodyReader
    /// Nil for a request that did not come over a connection.
    let connection: Connection?
    let logger: Logger
    private let routeLabel = Mutex("none")

    init(_ request: Request, on connection: Connection?, logger: Logger) {
        self.method = request.method
        self.path = request.uri.path
        self.body = BodyReader(request, alarm: connection?.bodyAlarm)
        self.connection = connection
        self.logger = logger
    }

    /// The label of the route that matched.
    var label: String {
        get { self.routeLabel.withLock { $0 } }
        set { self.routeLabel.withLock { $0 = newValue } }
    }

    /// Health checks need no token and no connection slot. Their answers say only yes or no.
    var isHealthCheck: Bool { self.path == "/healthz" || self.path == "/readyz" }
}
