internal import FoundationEssentials
internal import HTTPTypes
internal import HummingbirdCore
internal import Logging
internal import MeshAPI
internal import MeshEngine
internal import NIOCore

/// The part of HTTP around the router: `100 Continue`, `HEAD`, writing the response, and ending the connection.
///
/// It is a class because each connection would otherwise hold about ten copies of it, in closures and task frames.
final class RequestService: Sendable {
    let router: GatewayRouter
    let limits: HTTPGateway.Limits
    let metrics: PrometheusRegistry
    let logger: Logger
    /// For the requests that the clients' connections of this listener serve in tasks.
    let framePlaces = Permits(RequestService.framesMax)

    static let framesMax = 65_536

    /// What the peer is still sending when its answer is already gone; after that the connection is cut.
    private static let drainedBytesMax = 8 << 20
    private static let drainTimeout = Duration.seconds(2)

    init(router: GatewayRouter, limits: HTTPGateway.Limits, metrics: PrometheusRegistry, logger: Logger) {
        self.router = router
        self.limits = limits
        self.metrics = metrics
        self.logger = logger
    }

    /// Throwing ends the connection.
    @concurrent
    func respond(to request: Request, _ writer: consuming ResponseWriter, on connection: Connection) async throws {
        defer {
            connection.cancelsOnHangUp = false
            connection.close(unless: nil)
        }
        let exchange = Exchange(request, on: connection, logger: self.logger)
        if request.headers[.expect]?.lowercased() == "100-continue", self.mayRead(request) {
            try await writer.writeInformationalHead(HTTPResponse(status: .continue))
        }
        // The connection's task would keep the memory of routing for as long as a stream is open. Other requests reuse it.
        let isApart = connection.beginRequest() || request.headers[.accept]?.contains(EventStream.contentType) == true
        let answer =
            try await isApart
            ? inOwnTask { try await self.router.respond(to: request, exchange) }
            : self.router.respond(to: request, exchange)
        if let takeover = exchange.connection?.takeover {
            // The last messages may arrive together with the end of the connection.
            connection.takeover = nil
            connection.cancelsOnHangUp = false
            await takeover()
            throw ConnectionDone()
        }
        var response = request.method == .head ? answer.createHeadResponse() : answer
        response.headers[.date] = httpDate(secondsSince1970: Int(Date.now.timeIntervalSince1970))
        // The parser reads nothing after a request for an upgrade, even if that is refused.
        let isLast = !exchange.body.isFinished || !connection.mayBeReused || request.headers.contains(.upgrade)
        if isLast { response.headers[.connection] = "close" }
        connection.cancelsOnHangUp = true
        try await self.write(response, writer, connection.channel)
        guard isLast else { return }
        if !exchange.body.isFinished {
            // Closing while the peer still writes would reset the connection and could take the answer with it.
            await exchange.body.drain(upTo: Self.drainedBytesMax, within: Self.drainTimeout)
        }
        throw ConnectionDone()
    }

    /// Whether a peer that waits for leave to send its body gets it; otherwise the answer tells it why not.
    private func mayRead(_ request: Request) -> Bool {
        let length = request.headers[.contentLength].flatMap { Int($0) } ?? 0
        return length <= self.limits.bodyBytesMax
    }

    @concurrent
    private func write(
        _ response: Response, _ writer: consuming ResponseWriter, _ channel: any Channel
    ) async throws {
        guard response.body.contentLength == nil else {
            try await writer.write(response: response.head, body: response.body)
            return
        }
        let limit = self.limits.writeTimeout
        let body = ResponseBody { writer in
            try await response.body.write(BoundedWriter(writer, on: channel, limit: limit))
        }
        try await writer.write(response: response.head, body: body)
    }
}

/// Ends a connection on purpose; the server closes the channel of a service that throws.
private struct ConnectionDone: Error {}
