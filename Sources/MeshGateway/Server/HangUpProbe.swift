internal import HTTPTypes
internal import NIOCore
internal import NIOHTTPTypes

/// Finds out whether a client that stopped sending still waits for its response.
///
/// A closed socket and a half-closed one both send FIN, but only a closed one answers data with a reset, which closes
/// the channel. Every response starts with the same byte, so this handler sends that byte early and removes it from
/// the response. A half-closed client receives exactly the bytes that it would have received otherwise.
final class HangUpProbe: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPRequestPart
    typealias OutboundIn = HTTPResponsePart

    /// Sits below the HTTP encoder.
    private final class FirstByte: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer

        private var context: ChannelHandlerContext?
        private var wasSent = false

        func handlerAdded(context: ChannelHandlerContext) { self.context = context }
        func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

        func send() {
            guard !self.wasSent else { return }
            self.wasSent = true
            self.context?.writeAndFlush(self.wrapOutboundOut(ByteBuffer(string: "H")), promise: nil)
        }

        func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
            guard self.wasSent else { return context.write(data, promise: promise) }
            var bytes = self.unwrapOutboundIn(data)
            if bytes.readInteger(as: UInt8.self) != nil { self.wasSent = false }
            context.write(self.wrapOutboundOut(bytes), promise: promise)
        }
    }

    private let firstByte = FirstByte()
    private var unanswered = 0
    /// A response is being written; its remaining bytes serve as the probe.
    private var isResponding = false

    func handlerAdded(context: ChannelHandlerContext) {
        do { try context.pipeline.syncOperations.addHandler(self.firstByte, position: .first) } catch {
            context.close(promise: nil)
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if case .head = self.unwrapInboundIn(data) { self.unanswered += 1 }
        context.fireChannelRead(data)
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        switch self.unwrapOutboundIn(data) {
        case .head(let head): self.isResponding = head.status.kind != .informational
        case .body: break
        case .end:
            self.isResponding = false
            self.unanswered -= 1
        }
        context.write(data, promise: promise)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed, self.unanswered > 0, !self.isResponding { self.firstByte.send() }
        context.fireUserInboundEventTriggered(event)
    }
}
