internal import HummingbirdCore
internal import Logging
internal import NIOCore

/// Hummingbird's HTTP/1.1 channel, with a `Connection` around each client.
struct GatewayChannel: ServerChildChannel {
    let service: RequestService
    let connections: Connections
    let tls: TLSCertificate?

    func setup(channel: any Channel, logger: Logger) -> EventLoopFuture<HTTP1Channel.Value> {
        let limits = self.service.limits
        let configuration = HTTP1Channel.Configuration(
            additionalChannelHandlers: [
                RefusalBody(), HangUpProbe(), EventStreamHandler(keepAlive: TimeAmount(limits.keepAlive)),
            ],
            idleTimeout: TimeAmount(limits.idleTimeout),
            httpDecoderConfiguration: .init(
                maxHeaderFieldSize: limits.headBytesMax, maxHeaderListSize: limits.headBytesMax,
                maxHeaderFieldCount: 100))
        // Only the pipeline is built here; `handle` has the responder.
        return HTTP1Channel(responder: { _, _, _ in }, configuration: configuration)
            .setup(channel: channel, logger: logger).flatMapThrowing { value in
                try ClosingRequests.add(to: channel)
                try HealthCheckHandler(connections: self.connections, metrics: self.service.metrics).add(to: channel)
                try self.tls?.secure(channel)
                return value
            }
    }

    @concurrent
    func handle(value: HTTP1Channel.Value, logger: Logger) async {
        let connection = Connection(value.channel, of: self.connections, service: self.service)
        // A connection without a slot must soon make room for the next health check.
        let alarm = connection.takeSlot() ? nil : Alarm(on: value.channel)
        alarm?.set(after: self.service.limits.spareConnectionTimeout) {
            if !connection.hasSlot { $0.close(promise: nil) }
        }
        defer { alarm?.clear() }
        let http = HTTP1Channel { request, writer, _ in
            try await self.service.respond(to: request, writer, on: connection)
        }
        await connection.run { await http.handle(value: value, logger: logger) }
    }
}
