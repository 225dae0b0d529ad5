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
    /// Set for a request that came in a frame of a client's connection. It has no connection of its own.
    let frame: FrameExchange?
    let logger: Logger
    private let routeLabel = Mutex("none")
    private let usersPlace = Mutex<UsersPlaces.Place?>(nil)

    init(_ request: Request, on connection: Connection?, frame: FrameExchange? = nil, logger: Logger) {
        self.method = request.method
        self.path = request.uri.path
        self.body = BodyReader(request, alarm: connection?.bodyAlarm)
        self.connection = connection
        self.frame = frame
        self.logger = logger
    }

    var isHungUp: Bool { self.connection?.isClosed ?? self.frame?.isHungUp ?? false }

    /// From now on, the request's task is cancelled if its client hangs up.
    func allowCancellation() {
        self.connection?.cancelsOnHangUp = true
        self.frame?.allowCancellation()
    }

    /// Keeps the place until the response has ended.
    func hold(_ place: UsersPlaces.Place?) {
        if let frame = self.frame {
            frame.usersPlace.withLock { $0 = place }
        } else {
            self.usersPlace.withLock { $0 = place }
        }
    }

    /// The label of the route that matched.
    var label: String {
        get { self.routeLabel.withLock { $0 } }
        set { self.routeLabel.withLock { $0 = newValue } }
    }

    /// Health checks need no token and no connection slot. Their answers say only yes or no.
    var isHealthCheck: Bool { self.path == "/healthz" || self.path == "/readyz" }
}
