internal import MeshAPI
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import NIOSSL
internal import NIOWebSocket

/// A connection to a node, for one HTTP request or one WebSocket. It closes when it is released.
final class Connection: Sendable {
    struct Request: Sendable {
        var method = HTTPMethod.GET
        var path: String
        var headers: [(String, String)] = []
        var body: JSONValue?
        var isWebSocket = false
        /// A node sends something at least every 15 s on an event stream, and every 3 s on a WebSocket.
        var silenceMax = Duration.seconds(45)
    }

    fileprivate enum Part: Sendable {
        case head(status: UInt)
        /// A piece of a response's body, or one message of a WebSocket.
        case bytes(ByteBuffer)
    }

    /// The code of an error after which another connection may succeed.
    static let failed = "connection_failed"
    /// A run's last event has its input and its output.
    static let messageBytesMax = 40 << 20

    let address: NodeAddress
    let channel: any Channel
    private let parts: Inbox<Part>

    deinit { self.close() }

    /// Connects, and sends the request.
    init(to address: NodeAddress, _ request: Request) async throws {
        let parts = Inbox<Part>()
        let bootstrap = ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup).connectTimeout(.seconds(5))
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try Self.configure(channel, address, request, parts) }
            }
        do {
            self.channel =
                switch address.place {
                case .socket(let path): try await bootstrap.connect(unixDomainSocketPath: path).get()
                case .host(let host, let port, _): try await bootstrap.connect(host: host, port: port).get()
                }
        } catch {
            throw AgentError(
                Self.failed, "no node answers at \(address.text): \(error)", hint: "start one with 'meshnode dev'")
        }
        (self.address, self.parts) = (address, parts)

        let body = request.body.map { ByteBuffer(bytes: JSON.encode($0)) }
        var headers = HTTPHeaders([("Host", address.authority)] + request.headers)
        if let token = address.token { headers.add(name: "Authorization", value: "Bearer \(token)") }
        if body != nil { headers.add(name: "Content-Type", value: "application/json") }
        if request.method != .GET { headers.add(name: "Content-Length", value: "\(body?.readableBytes ?? 0)") }
        let head = HTTPRequestHead(version: .http1_1, method: request.method, uri: request.path, headers: headers)
        self.channel.write(HTTPClientRequestPart.head(head), promise: nil)
        if let body { self.channel.write(HTTPClientRequestPart.body(.byteBuffer(body)), promise: nil) }
        self.channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
    }

    func close() { self.channel.close(promise: nil) }

    /// Waits for the response, and returns what has arrived of its body. Throws a response that is an error.
    func response() async throws -> [ByteBuffer] {
        let parts = try await self.takeParts()
        guard case .head(let status)? = parts.first else {
            throw AgentError(Self.failed, "\(self.address.text) closed the connection without a response")
        }
        let start = parts.compactMap(\.bytes)
        guard status >= 300 else { return start }
        let error = (try? await self.json(startingWith: start))?["error"].map(AgentError.init(json:))
        let code = 502...504 ~= status ? "unavailable" : "http_\(status)"
        throw error ?? AgentError(code, "\(self.address.text) answered with the status \(status)")
    }

    /// Waits for more of the body, or for messages. Returns none at the end.
    func take() async throws -> [ByteBuffer] { try await self.takeParts().compactMap(\.bytes) }

    /// The whole body.
    func json(startingWith start: [ByteBuffer]) async throws -> JSONValue {
        var body = start.flatMap(\.readableBytesView)
        while case let buffers = try await self.take(), !buffers.isEmpty {
            for buffer in buffers { body += buffer.readableBytesView }
            guard body.count <= Self.messageBytesMax else { throw AgentError("too_large", "a response is too large") }
        }
        guard let json = try? JSON.decode(JSONValue.self, from: body) else {
            throw AgentError("invalid_response", "the response of \(self.address.text) is not JSON")
        }
        return json
    }

    private func takeParts() async throws -> [Part] {
        let parts = try await self.parts.take()
        if parts.count >= Receiver<Never>.unreadMax { self.channel.read() }
        return parts
    }

    private static func configure(
        _ channel: any Channel, _ address: NodeAddress, _ request: Request, _ parts: Inbox<Part>
    )
        throws
    {
        let pipeline = channel.pipeline.syncOperations
        if case .host(let host, _, let tls?) = address.place {
            // TLS has no server name for an IP address. The certificate is then checked against the peer's address.
            let name = (try? SocketAddress(ipAddress: host, port: 0)) == nil ? host : nil
            try pipeline.addHandler(NIOSSLClientHandler(context: tls, serverHostname: name))
        }
        try pipeline.addHandler(IdleStateHandler(readTimeout: TimeAmount(request.silenceMax)))
        let upgrader = NIOWebSocketClientUpgrader(maxFrameSize: self.messageBytesMax) { channel, _ in
            channel.eventLoop.makeCompletedFuture { try self.configureWebSocket(channel, address, parts) }
        }
        let upgrade: NIOHTTPClientUpgradeConfiguration = (
            upgraders: [upgrader],
            completionHandler: { $0.pipeline.syncOperations.removeHandler(name: "http", promise: nil) }
        )
        try pipeline.addHTTPClientHandlers(
            leftOverBytesStrategy: request.isWebSocket ? .forwardBytes : .dropBytes,
            withClientUpgrade: request.isWebSocket
                ? upgrade : nil)
        let receiver = Receiver<HTTPClientResponsePart>(address, parts) { part, _ in
            switch part {
            case .head(let head): parts.add(.head(status: head.status.code))
            case .body(let buffer): parts.add(.bytes(buffer))
            case .end: parts.finish()
            }
        }
        try pipeline.addHandler(receiver, name: "http")
    }

    private static func configureWebSocket(_ channel: any Channel, _ address: NodeAddress, _ parts: Inbox<Part>) throws
    {
        let aggregator = NIOWebSocketFrameAggregator(
            minNonFinalFragmentSize: 0, maxAccumulatedFrameCount: 1 << 16, maxAccumulatedFrameSize: self.messageBytesMax
        )
        let receiver = Receiver<WebSocketFrame>(address, parts) { frame, channel in
            switch frame.opcode {
            case .text, .binary: parts.add(.bytes(frame.unmaskedData))
            case .ping:
                let pong = WebSocketFrame(fin: true, opcode: .pong, maskKey: .random(), data: frame.unmaskedData)
                if channel.isWritable { channel.writeAndFlush(pong, promise: nil) }
            case .connectionClose: channel.close(promise: nil)
            default: break
            }
        }
        try channel.pipeline.syncOperations.addHandlers(aggregator, receiver)
        parts.add(.head(status: 101))
    }
}

extension Connection.Part {
    fileprivate var bytes: ByteBuffer? { if case .bytes(let buffer) = self { buffer } else { nil } }
}

/// The end of a connection's pipeline. It stops reading while the parts are not taken.
private final class Receiver<Message>: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = Message
    typealias OutboundIn = NIOAny

    static var unreadMax: Int { 64 }

    private let address: NodeAddress
    private let parts: Inbox<Connection.Part>
    private let receive: (Message, any Channel) -> Void

    init(_ address: NodeAddress, _ parts: Inbox<Connection.Part>, receive: @escaping (Message, any Channel) -> Void) {
        (self.address, self.parts, self.receive) = (address, parts, receive)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        self.receive(self.unwrapInboundIn(data), context.channel)
    }

    func read(context: ChannelHandlerContext) { if self.parts.count < Self.unreadMax { context.read() } }
    func channelInactive(context: ChannelHandlerContext) { self.fail(context, "was closed") }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        switch error {
        case NIOSSLError.handshakeFailed, is NIOSSLExtraError:
            self.parts.finish(
                throwing: AgentError(
                    "tls_failed", "the TLS handshake with \(self.address.text) failed: \(error)",
                    hint: "check the host name and the certificate file"))
            context.close(promise: nil)
        default: self.fail(context, "failed: \(error)")
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is IdleStateHandler.IdleStateEvent { self.fail(context, "has been silent for too long") }
    }

    private func fail(_ context: ChannelHandlerContext, _ what: String) {
        self.parts.finish(
            throwing: AgentError(Connection.failed, "the connection to \(self.address.text) \(what)"))
        context.close(promise: nil)
    }
}

/// The pause before another connection, after so many failures in a row among so many nodes.
func reconnectPause(failures: Int, nodes: Int) -> Duration {
    guard failures > 0, failures.isMultiple(of: nodes) else { return .zero }
    return .milliseconds(min(2_000, 50 << min(failures / nodes, 6))) * Double.random(in: 0.75...1)
}
