internal import Glibc
internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshWorkers
internal import NIOCore
internal import NIOHTTP1
internal import NIOSSL
internal import NIOWebSocket
internal import Synchronization

extension Response {
    /// Switches the request's connection to WebSocket, and closes it when `serve` returns.
    static func webSocket(
        for request: RoutedRequest, within allowance: ReadAllowance? = nil,
        serve: @escaping @Sendable (WebSocket) async -> Void
    ) async throws -> Response {
        let refusal = MeshError(
            .invalidArgument, "this route takes a WebSocket of version 13, not a plain request",
            hint: "a proxy must pass on the headers Upgrade and Connection; in nginx, set them with proxy_set_header, "
                + "and set proxy_http_version 1.1")
        guard let connection = request.connection, request.headers[.upgrade]?.lowercased() == "websocket" else {
            throw refusal
        }
        let head = HTTPRequestHead(
            version: .http1_1, method: .GET, uri: "/",
            headers: HTTPHeaders(request.headers.map { ($0.name.rawName, $0.value) }))
        let upgrader = NIOWebSocketServerUpgrader { channel, _ in
            channel.eventLoop.makeSucceededFuture(HTTPHeaders())
        } upgradePipelineHandler: { channel, _ in
            channel.eventLoop.makeSucceededVoidFuture()
        }
        let headers = upgrader.buildUpgradeResponse(
            channel: connection.channel, upgradeRequest: head, initialResponseHeaders: [:])
        guard let lines = try? await headers.get().map({ "\($0.name): \($0.value)\r\n" }) else { throw refusal }
        connection.takeover = {
            let greeting = "HTTP/1.1 101 Switching Protocols\r\n\(lines.joined())\r\n"
            guard let socket = try? await WebSocket(on: connection.channel, greeting: greeting, within: allowance)
            else { return }
            await serve(socket)
            await socket.close()
        }
        return Response(status: .switchingProtocols)
    }
}

/// A WebSocket on a connection that began as HTTP. Its handlers stand in front of the HTTP ones, which see no more bytes.
struct WebSocket: WorkerSocket {
    /// What the event loop has not been told of, or asked about. Waking it for every message costs more than the message.
    fileprivate final class Traffic: Sendable {
        let received = Atomic(0)
        let pulse = Mutex(SocketPulse())
        let sent = Mutex<(bytes: Int, last: EventLoopFuture<Void>?)>((0, nil))
        let reader = Mutex(Reader())
    }

    fileprivate struct Reader {
        /// It is set while the reader waits.
        var dispatch: (@Sendable ([UInt8]) -> [UInt8])?
        /// The messages that the reader has not received.
        var queued = 0
        var onShutdown: (@Sendable () -> Void)?
    }

    private static let messageBytesMax = 40 << 20
    private static let trafficBytesMax = 64 << 10
    /// For the last messages, to a peer that does not read.
    private static let closeTimeout = TimeAmount.seconds(2)

    private let traffic = Traffic()
    private let channel: any Channel
    private let handler: NIOLoopBound<WebSocketHandler>
    private let inbox = MessageQueue(bytesMax: .max)

    fileprivate init(on channel: any Channel, greeting: String, within allowance: ReadAllowance?) async throws {
        let inbox = self.inbox
        let traffic = self.traffic
        self.channel = channel
        self.handler = try await channel.eventLoop.submit {
            let encoder = WebSocketFrameEncoder()
            let handler = WebSocketHandler(inbox: inbox, traffic: traffic, loop: channel.eventLoop)
            let pipeline = channel.pipeline.syncOperations
            let handlers: [any ChannelHandler] = [
                encoder, ByteToMessageHandler(WebSocketFrameDecoder(maxFrameSize: Self.messageBytesMax)),
                NIOWebSocketFrameAggregator(
                    minNonFinalFragmentSize: 0, maxAccumulatedFrameCount: 1 << 16,
                    maxAccumulatedFrameSize: Self.messageBytesMax), handler,
            ]
            for handler in handlers.reversed() { try pipeline.addHandler(handler, position: channel.plainTextPosition) }
            if let allowance { try pipeline.addHandler(allowance, position: channel.plainTextPosition) }
            try pipeline.context(handler: encoder).writeAndFlush(NIOAny(ByteBuffer(string: greeting)), promise: nil)
            channel.read()
            return NIOLoopBound(handler, eventLoop: channel.eventLoop)
        }.get()
        channel.closeFuture.whenComplete { _ in inbox.finish() }
    }

    var pulse: SocketPulse { self.traffic.pulse.withLock { $0 } }

    /// When the server stops, it calls `action` on the event loop instead of closing the connection at once.
    func onShutdown(_ action: @escaping @Sendable () -> Void) {
        self.traffic.reader.withLock { $0.onShutdown = action }
    }

    func receive() async throws -> [[UInt8]] {
        var messages: [[UInt8]] = []
        defer {
            self.traffic.reader.withLock { $0 = Reader(queued: $0.queued - messages.count, onShutdown: $0.onShutdown) }
        }
        messages = try await self.inbox.receive()
        let added = messages.reduce(0) { $0 + $1.count + 1 }
        if self.traffic.received.add(added, ordering: .relaxed).newValue >= Self.trafficBytesMax {
            let bytes = self.traffic.received.exchange(0, ordering: .relaxed)
            self.handler.eventLoop.execute { self.handler.value.consumed(bytes) }
        }
        return messages
    }

    func ping(then done: @escaping @Sendable () -> Void) -> Bool {
        self.handler.eventLoop.execute { self.handler.value.ping(then: done) }
        return true
    }

    func receive(dispatching dispatch: @escaping @Sendable ([UInt8]) -> [UInt8]) async throws -> [[UInt8]] {
        self.traffic.reader.withLock { $0.dispatch = dispatch }
        return try await self.receive()
    }

    func send(from frames: MessageQueue) async throws {
        try await self.wait(for: self.startSending(from: frames, writeTimeout: nil))
    }

    /// Sends the frames without a task. When they have ended, or a write has failed, it ends the queue and the connection.
    func sendAndClose(from frames: MessageQueue, writeTimeout: Duration) -> EventLoopPromise<Void> {
        let done = self.startSending(from: frames, writeTimeout: writeTimeout)
        done.futureResult.whenComplete { _ in
            frames.finish()
            self.handler.value.close()
        }
        return done
    }

    /// The event loop empties the queue, so a frame wakes no task. A peer that takes longer than `writeTimeout` for one
    /// message is disconnected.
    private func startSending(from frames: MessageQueue, writeTimeout: Duration?) -> EventLoopPromise<Void> {
        let alarm = Alarm(on: self.channel)
        let loop = self.handler.eventLoop
        let done = loop.makePromise(of: Void.self)
        loop.execute {
            let pump = FramePump(frames, done: done) { message in
                guard let writeTimeout else { return self.handler.value.write(.text, message) }
                alarm.set(after: writeTimeout) { $0.close(promise: nil) }
                return self.handler.value.write(.text, message).always { _ in alarm.clear() }
            }
            let bound = NIOLoopBound(pump, eventLoop: loop)
            frames.observe { loop.execute { bound.value.run() } }
        }
        return done
    }

    /// Waits until the frames of a queue are sent. Cancelling the task closes the connection.
    func wait(for done: EventLoopPromise<Void>) async throws {
        try await withTaskCancellationHandler {
            try await done.futureResult.get()
        } onCancel: {
            self.handler.eventLoop.execute { self.handler.value.close() }
            done.fail(CancellationError())
        }
    }

    /// Waits while the peer does not read. Cancelling the task closes the connection.
    func send(_ message: [UInt8]) async throws {
        let written = self.handler.eventLoop.flatSubmit { self.handler.value.write(.text, ByteBuffer(bytes: message)) }
        let waits = self.traffic.sent.withLock { sent in
            let bytes = sent.bytes + message.count + 1
            sent = (bytes < Self.trafficBytesMax ? bytes : 0, written)
            return bytes >= Self.trafficBytesMax
        }
        guard waits || !self.channel.isActive else { return }
        try await withTaskCancellationHandler {
            try await written.get()
        } onCancel: {
            self.handler.eventLoop.execute { self.handler.value.close() }
        }
    }

    func close() async {
        let loop = self.handler.eventLoop
        let overdue = loop.scheduleTask(in: Self.closeTimeout) { self.handler.value.close() }
        try? await self.traffic.sent.withLock { $0.last }?.get()
        overdue.cancel()
        try? await loop.submit { self.handler.value.close() }.get()
    }
}

/// Turns frames into messages, stops reading while too many wait, and closes a connection whose peer's machine is gone.
private final class WebSocketHandler: ChannelDuplexHandler {
    typealias InboundIn = WebSocketFrame
    typealias OutboundIn = NIOAny
    typealias OutboundOut = WebSocketFrame

    private static let unreadBytesMax = 4 << 20
    /// A ping keeps proxies from closing the connection, and gives TCP something that the peer must acknowledge.
    /// Its answer shows that the peer is not frozen.
    private static let pingPeriod = TimeAmount.seconds(1)
    /// Take about 13 s, since the pauses between them double from 200 ms.
    private static let retransmitsMax = 6

    private let inbox: MessageQueue
    private let traffic: WebSocket.Traffic
    private let loop: any EventLoop
    private var context: ChannelHandlerContext?
    private var unreadBytes = 0
    private var isReadHeld = false
    private var isFlushDue = false
    private var timer: Scheduled<Void>?
    /// The payload of the pings. A new one tells their answers from those of earlier pings.
    private var pingData = ByteBuffer()
    private var pingCount = 0
    private var onPong: (@Sendable () -> Void)?

    init(inbox: MessageQueue, traffic: WebSocket.Traffic, loop: any EventLoop) {
        self.traffic = traffic
        self.inbox = inbox
        self.loop = loop
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        self.schedulePing(context)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        self.timer?.cancel()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let frame = self.unwrapInboundIn(data)
        self.traffic.pulse.withLock { pulse in
            pulse.unanswered = 0
            pulse.silentSince = nil
            if frame.opcode == .pong { pulse.hasEverAnswered = true }
        }
        switch frame.opcode {
        case .text, .binary: self.deliver(Array(buffer: frame.unmaskedData))
        case .ping: if context.channel.isWritable { _ = self.write(.pong, frame.unmaskedData) }
        case .pong: if frame.unmaskedData == self.pingData { self.onPong.take()?() }
        case .connectionClose: self.close()
        default: break
        }
    }

    private func deliver(_ message: [UInt8]) {
        var message = message
        if let dispatch = self.traffic.reader.withLock({ $0.queued == 0 ? $0.dispatch : nil }) {
            message = dispatch(message)
            guard !message.isEmpty else { return }
        }
        self.unreadBytes += message.count + 1
        self.traffic.reader.withLock { $0.queued += 1 }
        _ = try? self.inbox.offer(message)
    }

    func read(context: ChannelHandlerContext) {
        self.isReadHeld = self.unreadBytes > Self.unreadBytesMax
        if !self.isReadHeld { context.read() }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard !(error is IOError), !(error is NIOSSLError) else { return self.close() }
        self.inbox.finish(
            throwing: MeshError(
                .invalidArgument, "a WebSocket message is invalid or too large: \(plainText(of: error))"))
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is ChannelShouldQuiesceEvent, let action = self.traffic.reader.withLock({ $0.onShutdown }) {
            return action()
        }
        if event is ChannelShouldQuiesceEvent || event as? ChannelEvent == .inputClosed { self.close() }
    }

    func consumed(_ bytes: Int) {
        self.unreadBytes -= bytes
        if self.isReadHeld, let context = self.context { self.read(context: context) }
    }

    func write(_ opcode: WebSocketOpcode, _ data: ByteBuffer) -> EventLoopFuture<Void> {
        guard let context = self.context else { return self.loop.makeFailedFuture(ChannelError.ioOnClosedChannel) }
        // The messages that already wait for the event loop share one system call.
        if !exchange(&self.isFlushDue, with: true) {
            self.loop.assumeIsolated().execute {
                self.isFlushDue = false
                self.context?.flush()
            }
        }
        return context.write(self.wrapOutboundOut(WebSocketFrame(fin: true, opcode: opcode, data: data)))
    }

    func close() {
        // 1001: going away.
        _ = self.write(.connectionClose, ByteBuffer(integer: UInt16(1001)))
        self.context?.flush()
        self.context?.close(promise: nil)
    }

    func ping(then done: @escaping @Sendable () -> Void) {
        self.pingCount += 1
        (self.pingData, self.onPong) = (ByteBuffer(string: String(self.pingCount)), done)
        _ = self.write(.ping, self.pingData)
    }

    private func schedulePing(_ context: ChannelHandlerContext) {
        self.timer = context.eventLoop.assumeIsolated().scheduleTask(in: Self.pingPeriod) {
            if context.channel.isWritable { _ = self.write(.ping, self.pingData) }
            if !self.isReadHeld {
                self.traffic.pulse.withLock { pulse in
                    pulse.unanswered += 1
                    pulse.silentSince = pulse.silentSince ?? .now
                }
            }
            self.schedulePing(context)
            // A peer that is merely busy still acknowledges, so nothing is retransmitted.
            (context.channel as? any SocketOptionProvider)?.getTCPInfo().assumeIsolated().whenSuccess {
                if $0.tcpi_retransmits >= Self.retransmitsMax { self.close() }
            }
        }
    }
}
