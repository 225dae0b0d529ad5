internal import MeshModels
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import NIOSSL

/// A connection to a rule's server, by way of the node's `NetworkSettings`. It closes when it is released.
final class Upstream: Sendable {
    private static let openTimeout = Duration.seconds(15)
    /// Loading the system's certificates takes long, so it is done once.
    private static let tls = Result {
        var configuration = NetworkSettings.current.tls
        // `ServerHandshake` checks the name.
        configuration.certificateVerification = .noHostnameVerification
        configuration.minimumTLSVersion = .tlsv12
        configuration.shutdownTimeout = .zero
        return try NIOSSLContext(configuration: configuration)
    }
    /// Started on first use, and never stopped.
    private static let resolvers = {
        let pool = NIOThreadPool(numberOfThreads: 4)
        pool.start()
        return pool
    }()

    let responses: MessageReader<HTTPResponseHead>
    private let rule: NetworkRule
    /// The node's proxy, if it gets the requests themselves instead of a tunnel.
    private let plainProxy: NetworkSettings.Proxy?

    /// Returns once the server's address and certificate are checked. No byte of a request has then been sent.
    static func open(for rule: NetworkRule, on loop: any EventLoop) async throws -> Upstream {
        let late = Refusal("the server was not reached within \(Self.openTimeout)", status: .gatewayTimeout)
        return try await withTimeout(Self.openTimeout, throwing: late) { try await Upstream(rule, on: loop) }
    }

    private init(_ rule: NetworkRule, on loop: any EventLoop) async throws {
        let origin = rule.origin
        try ClosedTargets.check(origin.description)
        let proxy = NetworkSettings.current.proxy(for: origin.description)
        // The connection goes to the address that was checked, whatever the name resolves to by then or at a proxy.
        let host = rule.allowsPrivate ? origin.host : try await Self.publicAddress(of: origin.host, on: loop)
        // Many proxies allow tunnels only to port 443.
        let tunnels = origin.isSecure || !rule.allowsPrivate
        let channel = try await Self.connect(to: (host, origin.port), through: proxy, on: loop)
        do {
            try await withTaskCancellationHandler {
                guard let proxy, tunnels else { return }
                try await ProxyTunnel.open(channel, through: proxy, to: "\(Origin.bracketed(host)):\(origin.port)")
            } onCancel: {
                channel.close(promise: nil)
            }
            self.responses = try await Self.configure(channel, for: origin)
        } catch {
            channel.close(promise: nil)
            throw error
        }
        self.rule = rule
        self.plainProxy = tunnels ? nil : proxy
    }

    deinit { self.close() }

    func close() { self.responses.channel.close(promise: nil) }

    func serves(_ rule: NetworkRule) -> Bool {
        self.responses.channel.isActive && rule.origin == self.rule.origin
            && rule.allowsPrivate == self.rule.allowsPrivate
    }

    func send(_ piece: MessagePiece<HTTPRequestHead>) async throws {
        var piece = piece
        if let proxy = self.plainProxy, let path = piece.head?.uri {
            piece.head?.uri = self.rule.origin.description + path
            if let credentials = proxy.credentials {
                piece.head?.headers.add(name: "Proxy-Authorization", value: "Basic " + credentials)
            }
        }
        try await piece.send(to: self.responses.channel)
    }

    private static func publicAddress(of host: String, on loop: any EventLoop) async throws -> String {
        let found = Self.resolvers.runIfActive(eventLoop: loop) {
            try? SocketAddress.makeAddressResolvingHost(host, port: 0).ipAddress
        }
        guard let address = try await Self.value(of: found) else {
            throw Refusal("the host name does not resolve; check the URL, and this node's DNS", status: .badGateway)
        }
        guard IPNetwork(address)?.isPublic == true else {
            throw Refusal(
                "\(host) has no public address; only the mesh's admin can allow that, with 'private: true' in the rule")
        }
        return address
    }

    private static func connect(
        to server: (host: String, port: Int), through proxy: NetworkSettings.Proxy?, on loop: any EventLoop
    ) async throws -> any Channel {
        if let proxy, proxy.server == nil { throw proxy.unusable }
        let (host, port) = proxy?.server ?? server
        let connected = ClientBootstrap(group: loop).connect(host: host, port: port)
        do { return try await Self.value(of: connected) } catch {
            connected.whenSuccess { $0.close(promise: nil) }
            throw proxy?.unreachable(NetworkFailure(error, hiding: nil)) ?? error
        }
    }

    private static func configure(_ channel: any Channel, for origin: Origin) async throws -> MessageReader<
        HTTPResponseHead
    > {
        let tls = origin.isSecure ? try Self.tls.get() : nil
        return try await channel.perform {
            let pipeline = channel.pipeline.syncOperations
            let handshake = ServerHandshake(host: origin.host)
            if let tls {
                // TLS has no server name for an IP address.
                let client = try NIOSSLClientHandler(context: tls, serverHostname: origin.isAddress ? nil : origin.host)
                try pipeline.addHandlers(client, handshake)
            }
            var framing = HTTPRequestEncoder.Configuration()
            framing.automaticallySetFramingHeaders = false
            try pipeline.addHandlers(
                HTTPRequestEncoder(configuration: framing), HTTPResponseDecoder.bounded())
            let responses = try MessageReader<HTTPResponseHead>(channel)
            return (handshake.done?.futureResult ?? channel.eventLoop.makeSucceededVoidFuture()).map { responses }
        }
    }

    /// Unlike `get`, it returns at once when the task is canceled.
    private static func value<Value: Sendable>(of future: EventLoopFuture<Value>) async throws -> Value {
        let (results, continuation) = AsyncThrowingStream.makeStream(of: Value.self)
        future.whenComplete { continuation.yield(with: $0) }
        for try await value in results { return value }
        throw CancellationError()
    }
}
