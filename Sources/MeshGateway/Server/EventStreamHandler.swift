internal import HTTPTypes
internal import NIOCore
internal import NIOHTTPTypes

/// Looks after a response of server-sent events: keeps it alive, detects a reader that has gone, and ends it when the
/// server stops. The route only has to write events.
final class EventStreamHandler: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPRequestPart
    typealias OutboundIn = HTTPResponsePart
    typealias OutboundOut = HTTPResponsePart

    /// The time that a stream has for its last events when the server stops.
    private static let shutdownGrace = TimeAmount.milliseconds(250)

    private enum State { case idle, streaming, ended }

    private let keepAlive: TimeAmount
    private var state = State.idle
    private var lastWrite = NIODeadline.now()
    private var isStopping = false
    private var timer: Scheduled<Void>?

    init(keepAlive: TimeAmount) { self.keepAlive = keepAlive }

    func handlerRemoved(context: ChannelHandlerContext) { self.timer?.cancel() }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        switch (self.state, self.unwrapOutboundIn(data)) {
        case (.ended, _):
            promise?.fail(ChannelError.ioOnClosedChannel)
            return
        case (.idle, .head(let head)) where head.isEventStream && head.headerFields[.contentLength] == nil:
            self.state = .streaming
            self.lastWrite = .now()
            self.schedule(context)
        case (.streaming, .body): self.lastWrite = .now()
        case (.streaming, .end):
            self.state = .idle
            self.timer?.cancel()
        default: break
        }
        context.write(data, promise: promise)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is ChannelShouldQuiesceEvent {
            self.isStopping = true
            if self.state == .streaming { self.schedule(context) }
        } else if event as? ChannelEvent == .inputClosed, self.state == .streaming {
            // A reader that has gone answers with a reset; one that only closed its sending half reads on.
            self.sendComment(context)
        }
        context.fireUserInboundEventTriggered(event)
    }

    private func schedule(_ context: ChannelHandlerContext) {
        self.timer?.cancel()
        let deadline = self.isStopping ? .now() + Self.shutdownGrace : self.lastWrite + self.keepAlive
        self.timer = context.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) {
            guard self.state == .streaming else { return }
            guard !self.isStopping else { return self.end(context) }
            if .now() >= self.lastWrite + self.keepAlive { self.sendComment(context) }
            self.schedule(context)
        }
    }

    private func sendComment(_ context: ChannelHandlerContext) {
        self.lastWrite = .now()
        guard context.channel.isWritable else { return }
        context.writeAndFlush(self.wrapOutboundOut(.body(ByteBuffer(string: ": keep-alive\n\n"))), promise: nil)
    }

    private func end(_ context: ChannelHandlerContext) {
        self.state = .ended
        let channel = context.channel
        context.writeAndFlush(self.wrapOutboundOut(.end(nil))).whenComplete { _ in channel.close(promise: nil) }
    }
}
