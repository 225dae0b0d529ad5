internal import FoundationEssentials
internal import HummingbirdCore
public import Logging
public import MeshAPI
public import MeshCore
public import MeshEngine
public import MeshPlacement
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// Reads the documents of `POST /v1/definitions`; throws where and what is wrong.
public typealias DefinitionDecoder = @Sendable (DefinitionFiles) throws(MeshError) -> [ActorDefinition]

/// The HTTP API of a node: JSON over HTTP/1.1, on a Unix socket for the local user and on TCP with a token.
public struct HTTPGateway: Sendable {
    public enum Address: Hashable, Sendable, CustomStringConvertible {
        case unix(path: String)
        /// Port 0 lets the system choose.
        case tcp(host: String, port: UInt16)

        public var description: String {
            switch self {
            case .unix(let path): "unix:\(path)"
            case .tcp(let host, let port): host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
            }
        }
    }

    public struct Listener: Sendable {
        public var address: Address
        /// The admin token; nil trusts every process that can open the socket.
        public var token: String?
        public var tls: TLSCertificate?

        public init(_ address: Address, token: String?, tls: TLSCertificate? = nil) {
            self.tls = tls
            self.address = address
            self.token = token
        }
    }

    public struct Limits: Sendable {
        public var bodyBytesMax = 1 << 20
        /// The size limit for a request that starts a run. It leaves room for the white space and escapes in a value of
        /// 16 MiB.
        public var largeBodyBytesMax = 32 << 20
        public var headBytesMax = 32 << 10
        public var targetBytesMax = 4 << 10
        /// Per listener. A waiting call or a stream takes one connection.
        public var connectionsMax = 20_000
        /// Accepted beyond `connectionsMax`, for one request each: a health check is answered, any other gets 503.
        /// Workers may keep half of them.
        public var spareConnections = 256
        /// A spare connection is closed after this time.
        public var spareConnectionTimeout = Duration.seconds(2)
        /// How long a connection may be silent between requests, and inside a head. A load balancer keeps its own
        /// for 60 s, and answers 502 if the node closes one first.
        public var idleTimeout = Duration.seconds(75)
        /// From the head to the end of the body.
        public var bodyTimeout = Duration.seconds(30)
        /// The time limit for one write: a reader that takes nothing for so long is cut off.
        public var writeTimeout = Duration.seconds(30)
        public var keepAlive = Duration.seconds(15)
        /// What requests in flight get when the gateway stops.
        public var shutdownTimeout = Duration.seconds(5)

        public init() {}

        /// Lowers the connection limits so that a listener takes about a quarter of the files that the process may
        /// open, or all but 8,192 if that is more. The database, the programs and the other listener need the rest.
        public mutating func fit(openFilesMax files: Int) {
            self.connectionsMax = min(self.connectionsMax, max(1, files / 4, files - 8_192))
            self.spareConnections = min(self.spareConnections, max(1, files / 32))
        }
    }

    private let listeners: [Listener]
    private let access: AccessPolicy
    private let limits: Limits
    private let routes: [any RouteGroup]
    private let metrics: PrometheusRegistry
    private let logger: Logger

    /// - Parameter routes: served in addition to the admin routes.
    public init(
        control: any NodeControl, listeners: [Listener], definitions: @escaping DefinitionDecoder,
        routes: [any RouteGroup] = [], methods: ActorMethods? = nil, access: AccessPolicy = AccessPolicy(),
        metrics: PrometheusRegistry, limits: Limits = Limits(), logger: Logger
    ) {
        self.listeners = listeners
        var access = access
        access.isJoining = { control.phase() == .joining }
        self.access = access
        self.limits = limits
        self.logger = logger
        self.routes = adminRoutes(of: control, definitions: definitions, methods: methods, metrics: metrics) + routes
        self.metrics = metrics
        metrics.describe("meshnode_http_requests", "HTTP requests answered, by route and status.")
        metrics.describe(
            "meshnode_http_request", "Time from receiving a request's headers until its response is ready.")
    }

    /// Serves until the task is cancelled, then lets requests in flight end within `shutdownTimeout`.
    ///
    /// `onBound` is called once, when every listener is bound, with the addresses in the order of the listeners.
    public func run(onBound: @escaping @Sendable ([Address]) -> Void = { _ in }) async throws {
        let bound = BoundAddresses(count: self.listeners.count, onBound)
        let servers = self.listeners.enumerated().map { index, listener in
            self.server(listener) { address in bound.add(address, at: index) }
        }
        let (cancelled, signal) = AsyncStream.makeStream(of: Void.self)
        // A task of its own, and awaited here, because cancellation must not reach requests in flight at once.
        let serving = Task { try await self.serve(servers, until: cancelled) }
        defer { self.removeSockets() }
        try await withTaskCancellationHandler {
            try await serving.value
        } onCancel: {
            signal.finish()
        }
    }

    private enum Occasion { case cancelled, drained, overdue }

    private func serve(
        _ servers: [BoundServer], until cancelled: AsyncStream<Void>
    ) async throws {
        try await withThrowingTaskGroup(of: Occasion?.self) { group in
            for server in servers {
                group.addTask {
                    try await server.run()
                    return nil
                }
            }
            group.addTask {
                for await _ in cancelled {}
                return .cancelled
            }
            var serving = servers.count
            while serving > 0, let occasion = try await group.next() {
                switch occasion {
                case nil: serving -= 1
                case .cancelled:
                    group.addTask {
                        for server in servers { await server.shutDown() }
                        return .drained
                    }
                    group.addTask { [limits] in
                        try? await Task.sleep(for: limits.shutdownTimeout)
                        return .overdue
                    }
                case .drained: break
                case .overdue:
                    for server in servers { server.closeConnections() }
                    group.cancelAll()
                }
            }
            group.cancelAll()
        }
    }

    private func server(
        _ listener: Listener, onBound: @escaping @Sendable (Address) -> Void
    ) -> BoundServer {
        let authenticator = Authenticator(
            policy: self.access, token: listener.token.map(BearerToken.init), hasTLS: listener.tls != nil)
        let router = GatewayRouter(
            self.routes, authenticator: authenticator, limits: self.limits, metrics: self.metrics)
        let service = RequestService(router: router, limits: self.limits, metrics: self.metrics, logger: self.logger)
        return BoundServer(
            listener: listener, service: service, limits: self.limits, group: MultiThreadedEventLoopGroup.singleton,
            logger: self.logger, onBound: onBound)
    }

    private func removeSockets() {
        for case .unix(let path) in self.listeners.map(\.address) {
            try? FileManager.default.removeItem(atPath: path)
        }
    }
}

/// Collects the addresses of several listeners and tells them once, when all are there.
private final class BoundAddresses: Sendable {
    private let addresses = Mutex<[Int: HTTPGateway.Address]>([:])
    private let count: Int
    private let onBound: @Sendable ([HTTPGateway.Address]) -> Void

    init(count: Int, _ onBound: @escaping @Sendable ([HTTPGateway.Address]) -> Void) {
        self.count = count
        self.onBound = onBound
    }

    func add(_ address: HTTPGateway.Address, at index: Int) {
        let bound = self.addresses.withLock { addresses in
            addresses[index] = address
            return addresses
        }
        if bound.count == self.count { self.onBound((0..<self.count).compactMap { bound[$0] }) }
    }
}
