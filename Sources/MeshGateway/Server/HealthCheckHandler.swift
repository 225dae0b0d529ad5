internal import FoundationEssentials
internal import HTTPTypes
internal import HummingbirdCore
internal import Metrics
internal import NIOCore
internal import NIOHTTPTypes
internal import Synchronization

/// Answers a plain `GET /healthz` on the event loop. In the router, it would wait behind all tasks of a busy node.
final class HealthCheckHandler: ChannelDuplexHandler {
    typealias InboundIn = HTTPRequestPart
    typealias OutboundIn = HTTPResponsePart
    typealias OutboundOut = HTTPResponsePart

    /// A process whose tasks have not run for so long is not healthy. Its checks go to the router, and wait there.
    private static let taskDelayMax = Duration.seconds(10)
    /// When a check has started a task that has not run yet.
    private static let taskStart = Mutex<ContinuousClock.Instant?>(nil)

    private let connections: Connections
    private let metrics: PrometheusRegistry
    /// The requests that the router has. Their responses come first.
    private var unanswered = 0
    private var check: HTTPRequest?

    init(connections: Connections, metrics: PrometheusRegistry) {
        self.connections = connections
        self.metrics = metrics
    }

    /// Above the handler that closes idle connections, which must see the checks too.
    func add(to channel: any Channel) throws {
        let pipeline = channel.pipeline.syncOperations
        try pipeline.addHandler(self, position: .after(pipeline.handler(type: HTTPConnectionStateHandler.self)))
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch self.unwrapInboundIn(data) {
        case .head(let head):
            if Self.isPlainCheck(head), self.unanswered == 0, context.channel.isWritable, Self.probeTasks() {
                self.check = head
                return
            }
            self.unanswered += 1
        case .body: break
        case .end: if let check = self.check.take() { return self.answer(check, context) }
        }
        context.fireChannelRead(data)
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        if case .end = self.unwrapOutboundIn(data) { self.unanswered -= 1 }
        context.write(data, promise: promise)
    }

    private static func isPlainCheck(_ head: HTTPRequest) -> Bool {
        let fields = head.headerFields
        return head.path == "/healthz" && head.method == .get && fields[.origin] == nil && fields[.upgrade] == nil
            && fields[.transferEncoding] == nil && (fields[.contentLength] ?? "0") == "0"
    }

    /// Returns whether tasks still run.
    private static func probeTasks() -> Bool {
        let now = ContinuousClock.now
        let earlier = Self.taskStart.withLock { start in
            defer { start = start ?? now }
            return start
        }
        if let earlier { return now - earlier < Self.taskDelayMax }
        Task { HealthCheckHandler.taskStart.withLock { $0 = nil } }
        return true
    }

    private func answer(_ check: HTTPRequest, _ context: ChannelHandlerContext) {
        let body = ByteBuffer(string: HealthRoutes.healthy)
        let isLast = check.headerFields[.connection] == "close" || self.connections.isFull
        var fields: HTTPFields = [
            .contentType: "text/plain; charset=utf-8", .contentLength: String(body.readableBytes),
        ]
        fields[.date] = httpDate(secondsSince1970: Int(Date.now.timeIntervalSince1970))
        if isLast { fields[.connection] = "close" }
        Counter(
            label: "meshnode_http_requests", dimensions: [("route", "healthz"), ("status", "200")],
            factory: self.metrics
        ).increment()
        context.write(self.wrapOutboundOut(.head(HTTPResponse(status: .ok, headerFields: fields))), promise: nil)
        context.write(self.wrapOutboundOut(.body(body)), promise: nil)
        let channel = context.channel
        context.writeAndFlush(self.wrapOutboundOut(.end(nil))).whenComplete { _ in
            if isLast { channel.close(promise: nil) }
        }
    }
}
