internal import MeshAPI
internal import MeshClient
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import NIOSSL
internal import NIOWebSocket

/// A WebSocket to a node, which async-http-client cannot open. It closes when it is released.
final class WebSocket: Sendable {
    private static let messageBytesMax = 40 << 20

    let address: NodeAddress
    let channel: any Channel
    private let messages: Inbox<ByteBuffer>

    deinit { self.close() }

    /// Returns once the node has accepted the upgrade, and throws the node's error if it refuses.
    init(to address: NodeAddress, path: String) async throws {
        let handshake = Inbox<Never>()
        let messages = Inbox<ByteBuffer>()
        do {
            let tls = try address.tls.map { try NIOSSLContext(configuration: $0) }
            let bootstrap = ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup).connectTimeout(.seconds(5))
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try Self.configure(channel, address, tls, handshake: handshake, messages: messages)
                    }
                }
            self.channel =
                switch address.place {
                case .socket(let path): try await bootstrap.connect(unixDomainSocketPath: path).get()
                case .host(let host, let port, _): try await bootstrap.connect(host: host, port: port).get()
                }
        } catch { throw AgentError(.unreachable(error), at: address) }
        self.address = address
        self.messages = messages

        var headers: HTTPHeaders = ["Host": address.authority]
        if let token = address.token { headers.add(name: "Authorization", value: "Bearer \(token)") }
        let head = HTTPRequestHead(version: .http1_1, method: .GET, uri: path, headers: headers)
        self.channel.write(HTTPClientRequestPart.head(head), promise: nil)
        self.channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
        _ = try await handshake.take()
    }

    func close() { self.channel.close(promise: nil) }

    /// Waits for messages. It throws once the connection has ended.
    func take() async throws -> [ByteBuffer] {
        let messages = try await self.messages.take()
        if messages.count >= unreadMax { self.channel.read() }
        return messages
    }

    private static func configure(
        _ channel: any Channel, _ address: NodeAddress, _ tls: NIOSSLContext?, handshake: Inbox<Never>,
        messages: Inbox<ByteBuffer>
    ) throws {
        let pipeline = channel.pipeline.syncOperations
        if let tls, case .host(let host, _, _) = address.place {
            // TLS has no server name for an IP address. The certificate is then checked against the peer's address.
            let name = (try? SocketAddress(ipAddress: host, port: 0)) == nil ? host : nil
            try pipeline.addHandler(NIOSSLClientHandler(context: tls, serverHostname: name))
        }
        try pipeline.addHandler(IdleStateHandler(readTimeout: TimeAmount(NodeAPI.silenceDefault)))
        let upgrader = NIOWebSocketClientUpgrader(maxFrameSize: self.messageBytesMax) { channel, _ in
            channel.eventLoop.makeCompletedFuture {
                try self.receiveFrames(channel, address, into: messages)
                handshake.finish()
            }
        }
        let upgrade: NIOHTTPClientUpgradeConfiguration = (
            upgraders: [upgrader],
            completionHandler: { $0.pipeline.syncOperations.removeHandler(name: "refusal", promise: nil) }
        )
        try pipeline.addHTTPClientHandlers(leftOverBytesStrategy: .forwardBytes, withClientUpgrade: upgrade)
        var (status, body): (UInt, [UInt8]) = (0, [])
        let refusal = Receiver<HTTPClientResponsePart, Never>(address, handshake) { part, _ in
            switch part {
            case .head(let head): status = head.status.code
            case .body(let buffer): body += buffer.readableBytesView.prefix((64 << 10) - body.count)
            case .end where status < 300:
                let text = "\(address.description) does not take workers"
                handshake.finish(throwing: AgentError(.connectionFailed, text))
            case .end: handshake.finish(throwing: AgentError(status: status, body: body, at: address))
            }
        }
        try pipeline.addHandler(refusal, name: "refusal")
    }

    private static func receiveFrames(_ channel: any Channel, _ address: NodeAddress, into messages: Inbox<ByteBuffer>)
        throws
    {
        let aggregator = NIOWebSocketFrameAggregator(
            minNonFinalFragmentSize: 0, maxAccumulatedFrameCount: 1 << 16, maxAccumulatedFrameSize: self.messageBytesMax
        )
        let receiver = Receiver<WebSocketFrame, ByteBuffer>(address, messages) { frame, channel in
            switch frame.opcode {
            case .text, .binary: messages.add(frame.unmaskedData)
            case .ping:
                let pong = WebSocketFrame(fin: true, opcode: .pong, maskKey: .random(), data: frame.unmaskedData)
                // From the threads that execute agents, so that the node notices when all of them are blocked.
                Task { if channel.isWritable { channel.writeAndFlush(pong, promise: nil) } }
            case .connectionClose: channel.close(promise: nil)
            default: break
            }
        }
        try channel.pipeline.syncOperations.addHandlers(aggregator, receiver)
    }
}

private let unreadMax = 64

/// The end of a pipeline. It stops reading while its inbox is full, and ends the inbox when the connection fails.
private final class Receiver<Message, Element: Sendable>: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = Message
    typealias OutboundIn = NIOAny

    private let address: NodeAddress
    private let inbox: Inbox<Element>
    private let receive: (Message, any Channel) -> Void

    init(_ address: NodeAddress, _ inbox: Inbox<Element>, receive: @escaping (Message, any Channel) -> Void) {
        self.address = address
        self.inbox = inbox
        self.receive = receive
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        self.receive(self.unwrapInboundIn(data), context.channel)
    }

    func read(context: ChannelHandlerContext) { if self.inbox.count < unreadMax { context.read() } }

    func channelInactive(context: ChannelHandlerContext) {
        let text = "the connection to \(self.address.description) was closed"
        self.inbox.finish(throwing: AgentError(.connectionFailed, text))
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        self.fail(context, NodeFailure(error, timeout: NodeAPI.silenceDefault, wasConnected: true))
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is IdleStateHandler.IdleStateEvent { self.fail(context, .silent(NodeAPI.silenceDefault)) }
    }

    private func fail(_ context: ChannelHandlerContext, _ failure: NodeFailure) {
        self.inbox.finish(throwing: AgentError(failure, at: self.address))
        context.close(promise: nil)
    }
}
