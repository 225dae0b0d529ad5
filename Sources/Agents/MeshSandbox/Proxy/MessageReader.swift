internal import NIOCore
internal import NIOHTTP1
internal import NIOSSL

/// What has arrived of one HTTP message since the last piece. Trailers are dropped.
struct MessagePiece<Head: Equatable & Sendable>: Sendable {
    var head: Head?
    var body: [ByteBuffer] = []
    var isLast = false

    var bodyBytes: Int { self.body.reduce(0) { $0 + $1.readableBytes } }

    func with<Other>(head: Other?) -> MessagePiece<Other> { .init(head: head, body: self.body, isLast: self.isLast) }

    /// Returns once the kernel has all of it, so a slow receiver slows down the sender.
    func send(to channel: any Channel) async throws {
        var parts: [HTTPPart<Head, IOData>] = self.head.map { [.head($0)] } ?? []
        parts += self.body.filter { $0.readableBytes > 0 }.map { .body(.byteBuffer($0)) }
        if self.isLast { parts.append(.end(nil)) }
        guard let last = parts.popLast() else { return }
        try await channel.perform { [parts] in
            for part in parts { channel.write(part, promise: nil) }
            return channel.writeAndFlush(last)
        }
    }
}

/// Hands a connection's HTTP messages to a task. It reads from the socket only while no piece waits.
///
/// Unlike `NIOAsyncChannel`, it wakes the task once for all that has arrived, and is not bound to a scope.
struct MessageReader<Head: Equatable & Sendable>: Sendable {
    let channel: any Channel
    private let handler: NIOLoopBound<Handler>

    /// Call it on the event loop, after adding the decoder.
    init(_ channel: any Channel) throws {
        self.channel = channel
        self.handler = NIOLoopBound(Handler(), eventLoop: channel.eventLoop)
        try channel.pipeline.syncOperations.addHandler(self.handler.value)
    }

    /// Throws once the connection has ended. Only one task may wait at a time.
    func next() async throws -> MessagePiece<Head> {
        try await self.channel.perform { self.handler.value.next(of: self.channel) }
    }

    private final class Handler: ChannelDuplexHandler {
        typealias InboundIn = HTTPPart<Head, ByteBuffer>
        typealias OutboundIn = NIOAny

        private var pieces: ArraySlice<MessagePiece<Head>> = []
        /// Only a held read is asked for again. One before the channel is active would keep it from ever reading.
        private var isReadHeld = false
        private var end: (any Error)?
        private var waiter: EventLoopPromise<MessagePiece<Head>>?

        func next(of channel: any Channel) -> EventLoopFuture<MessagePiece<Head>> {
            let promise = channel.eventLoop.makePromise(of: MessagePiece<Head>.self)
            self.waiter = promise
            self.wake()
            if self.isReadHeld { channel.read() }
            return promise.futureResult
        }

        func read(context: ChannelHandlerContext) {
            self.isReadHeld = !self.pieces.isEmpty || self.end != nil
            if !self.isReadHeld { context.read() }
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            var piece = self.pieces.last?.isLast == false ? self.pieces.removeLast() : MessagePiece()
            switch Self.unwrapInboundIn(data) {
            case .head(let head): piece.head = head
            case .body(let bytes): piece.body.append(bytes)
            case .end: piece.isLast = true
            }
            self.pieces.append(piece)
        }

        func channelReadComplete(context: ChannelHandlerContext) { self.wake() }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            // Many servers end a body by closing without TLS's notice. The decoder knows whether bytes are missing.
            if error as? NIOSSLError != .uncleanShutdown { self.finish(error) }
        }

        func handlerRemoved(context: ChannelHandlerContext) { self.finish(ChannelError.eof) }

        private func finish(_ error: any Error) {
            self.end = self.end ?? error
            self.wake()
        }

        private func wake() {
            guard self.waiter != nil else { return }
            if let piece = self.pieces.popFirst() {
                // The slice would keep the delivered bytes.
                if self.pieces.isEmpty { self.pieces = [] }
                self.waiter.take()?.succeed(piece)
            } else if let end = self.end {
                self.waiter.take()?.fail(end)
            }
        }
    }
}

extension HTTPDecoder {
    /// After a message that offers an upgrade, the decoder keeps all further bytes and passes on nothing.
    static func bounded() -> ByteToMessageHandler<HTTPDecoder> {
        var limits = NIOHTTPDecoderLimitConfiguration()
        limits.maxHeaderListSize = 64 << 10
        return ByteToMessageHandler(HTTPDecoder(limitConfiguration: limits), maximumBufferSize: 128 << 10)
    }
}

extension Channel {
    /// Runs `work` on the event loop. Canceling the task closes the channel, which must complete the future.
    func perform<Value: Sendable>(_ work: @escaping @Sendable () throws -> EventLoopFuture<Value>) async throws -> Value
    {
        try await withTaskCancellationHandler {
            try Task.checkCancellation()
            return try await self.eventLoop.submit(work).flatMap { $0 }.get()
        } onCancel: {
            self.close(promise: nil)
        }
    }
}
