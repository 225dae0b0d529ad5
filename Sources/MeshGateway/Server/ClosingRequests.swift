internal import NIOCore
internal import NIOHTTP1

/// Ends the connection after the response to an HTTP/1.0 request, or to one whose `Connection` header has `close`.
///
/// Hummingbird sees no protocol version and knows only the exact value `close`, so this sits below its codec.
final class ClosingRequests: ChannelDuplexHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias InboundOut = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart
    typealias OutboundOut = HTTPServerResponsePart

    private var requests = 0
    private var responses = 0
    private var last: (number: Int, version: HTTPVersion)?

    static func add(to channel: any Channel) throws {
        let pipeline = channel.pipeline.syncOperations
        let decoder = try pipeline.handler(type: ByteToMessageHandler<HTTPRequestDecoder>.self)
        try pipeline.addHandler(ClosingRequests(), position: .after(decoder))
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard case .head(var head) = self.unwrapInboundIn(data) else { return context.fireChannelRead(data) }
        self.requests += 1
        guard head.version == .http1_0 || !head.isKeepAlive else { return context.fireChannelRead(data) }
        self.last = self.last ?? (self.requests, head.version)
        head.headers.replaceOrAdd(name: "Connection", value: "close")
        context.fireChannelRead(self.wrapInboundOut(.head(head)))
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard case .head(var head) = self.unwrapOutboundIn(data), head.status.code >= 200 else {
            return context.write(data, promise: promise)
        }
        self.responses += 1
        guard let last = self.last, last.number == self.responses else { return context.write(data, promise: promise) }
        // The encoder writes no chunks in a response of version 1.0.
        head.version = last.version
        head.headers.replaceOrAdd(name: "Connection", value: "close")
        context.write(self.wrapOutboundOut(.head(head)), promise: promise)
    }
}
