package import NIOCore
package import NIOHTTP1
package import NIOSSL
internal import NIOWebSocket

/// Gets what happens on a WebSocket. It is called on the event loop, so it must not wait.
package protocol WebSocketListener: Sendable {
    /// While this is true, nothing is read from the socket.
    var isFull: Bool { get }
    func didOpen()
    func didReceive(_ message: ByteBuffer)
    /// May be called several times. The first call has the cause.
    func didEnd(_ end: WebSocketClient.End)
}

/// The client's side of a WebSocket, which async-http-client cannot open. The caller makes the connection.
package struct WebSocketClient: Sendable {
    package enum End: Sendable {
        /// The server has answered the request without an upgrade.
        case refused(status: UInt, body: [UInt8])
        case closed
        /// The server has sent nothing for `silenceMax`.
        case silent
        case failed(any Error)
    }

    private let messageBytesMax: Int
    private let silenceMax: Duration
    private let listener: any WebSocketListener

    package init(messageBytesMax: Int, silenceMax: Duration, listener: any WebSocketListener) {
        self.messageBytesMax = messageBytesMax
        self.silenceMax = silenceMax
        self.listener = listener
    }

    /// Adds TLS to a channel. Call it on the event loop, before `configure`.
    package static func secure(_ channel: any Channel, with tls: NIOSSLContext, for host: String) throws {
        // TLS has no server name for an IP address. The certificate is then checked against the peer's address.
        let name = (try? SocketAddress(ipAddress: host, port: 0)) == nil ? host : nil
        let handler = try NIOSSLClientHandler._makeSSLClientHandler(context: tls, serverHostname: name) {
            certificate, channel in
            channel.eventLoop.makeCompletedFuture { try ServerName.check(certificate, for: name) }
        }
        try channel.pipeline.syncOperations.addHandler(handler)
    }

    /// Call it on the event loop.
    package func configure(_ channel: any Channel) throws {
        let pipeline = channel.pipeline.syncOperations
        try pipeline.addHandler(IdleStateHandler(readTimeout: TimeAmount(self.silenceMax)))
        let upgrader = NIOWebSocketClientUpgrader(maxFrameSize: self.messageBytesMax) { channel, _ in
            channel.eventLoop.makeCompletedFuture {
                try self.receiveFrames(channel)
                self.listener.didOpen()
            }
        }
        let upgrade: NIOHTTPClientUpgradeConfiguration = (
            upgraders: [upgrader],
            completionHandler: { $0.pipeline.syncOperations.removeHandler(name: "refusal", promise: nil) }
        )
        try pipeline.addHTTPClientHandlers(leftOverBytesStrategy: .forwardBytes, withClientUpgrade: upgrade)
        var (status, body): (UInt, [UInt8]) = (0, [])
        let refusal = Receiver<HTTPClientResponsePart>(self.listener) { part, _ in
            switch part {
            case .head(let head): status = head.status.code
            case .body(let buffer): body += buffer.readableBytesView.prefix((64 << 10) - body.count)
            case .end: self.listener.didEnd(.refused(status: status, body: body))
            }
        }
        try pipeline.addHandler(refusal, name: "refusal")
    }

    /// Asks for the upgrade, once the channel is configured and connected.
    package static func request(_ target: String, headers: HTTPHeaders, on channel: any Channel) {
        let head = HTTPRequestHead(version: .http1_1, method: .GET, uri: target, headers: headers)
        channel.write(HTTPClientRequestPart.head(head), promise: nil)
        channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
    }

    private func receiveFrames(_ channel: any Channel) throws {
        let aggregator = NIOWebSocketFrameAggregator(
            minNonFinalFragmentSize: 0, maxAccumulatedFrameCount: 1 << 16, maxAccumulatedFrameSize: self.messageBytesMax
        )
        let receiver = Receiver<WebSocketFrame>(self.listener) { frame, channel in
            switch frame.opcode {
            case .text, .binary: self.listener.didReceive(frame.unmaskedData)
            case .ping:
                let pong = WebSocketFrame(fin: true, opcode: .pong, maskKey: .random(), data: frame.unmaskedData)
                // From the threads that execute agents, so that the server notices when all of them are blocked.
                Task { if channel.isWritable { channel.writeAndFlush(pong, promise: nil) } }
            case .connectionClose: channel.close(promise: nil)
            default: break
            }
        }
        try channel.pipeline.syncOperations.addHandlers(aggregator, receiver)
    }
}

/// The end of a pipeline. It stops reading while its listener is full, and tells it when the connection fails.
private final class Receiver<Message>: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = Message
    typealias OutboundIn = NIOAny

    private let listener: any WebSocketListener
    private let receive: (Message, any Channel) -> Void

    init(_ listener: any WebSocketListener, receive: @escaping (Message, any Channel) -> Void) {
        self.listener = listener
        self.receive = receive
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        self.receive(self.unwrapInboundIn(data), context.channel)
    }

    func read(context: ChannelHandlerContext) { if !self.listener.isFull { context.read() } }

    func channelInactive(context: ChannelHandlerContext) { self.listener.didEnd(.closed) }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { self.fail(context, .failed(error)) }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is IdleStateHandler.IdleStateEvent { self.fail(context, .silent) }
    }

    private func fail(_ context: ChannelHandlerContext, _ end: WebSocketClient.End) {
        self.listener.didEnd(end)
        context.close(promise: nil)
    }
}
