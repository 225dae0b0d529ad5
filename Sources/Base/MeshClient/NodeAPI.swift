internal import AsyncHTTPClient
internal import MeshSupport
internal import NIOCore
package import NIOHTTP1

/// The HTTP API of one node, for the command line and the library. It throws `NodeFailure` or `CancellationError`.
///
/// Requests reuse its connections, which close when it and its responses have been released.
package final class NodeAPI: Sendable {
    package struct Request: Sendable {
        package var method: String
        package var path: String
        package var headers: [(String, String)]
        package var body: [UInt8]?
        /// In place of `body`, returns its next piece, and nil after the last.
        package var pieces: (@Sendable () throws -> [UInt8]?)?

        package init(_ method: String, _ path: String, headers: [(String, String)] = [], body: [UInt8]? = nil) {
            self.method = method
            self.path = path
            self.headers = headers
            self.body = body
        }
    }

    /// A whole response.
    package struct Answer: Sendable {
        package let status: HTTPResponseStatus
        package let headers: HTTPHeaders
        package let body: [UInt8]
    }

    package static let answerBytesMax = 64 << 20
    /// A run's last event has its input and its output.
    package static let eventBytesMax = 40 << 20
    /// A node that has no events says so every 15 seconds.
    package static let silenceDefault = Duration.seconds(45)
    /// For the body of an answer, once its head has arrived.
    private static let bodyTimeout = Duration.seconds(120)
    /// As far as timers reach.
    private static let timeoutMax = Duration.seconds(365 * 86_400)

    package let address: NodeAddress
    let silenceMax: Duration
    private let connectTimeout: Duration
    /// The limit on silence belongs to a whole `HTTPClient`, and a request may wait much longer than a stream.
    private let requests: HTTPClient
    private let streams: HTTPClient
    package let carrier: (any RequestCarrier)?

    /// It connects only when it is used. A stream fails once the node has sent nothing for `silenceMax`.
    package init(
        _ address: NodeAddress, silenceMax: Duration? = NodeAPI.silenceDefault, connectTimeout: Duration = .seconds(3),
        carrier: (any RequestCarrier)? = nil
    ) {
        self.carrier = carrier
        self.address = address
        self.silenceMax = silenceMax ?? Self.timeoutMax
        self.connectTimeout = connectTimeout
        var configuration = HTTPClient.Configuration()
        configuration.tlsConfiguration = address.tls
        ServerName.require(in: &configuration)
        configuration.timeout.connect = TimeAmount(connectTimeout)
        configuration.redirectConfiguration = .disallow
        configuration.httpVersion = .http1Only
        // As many as a node accepts: a request must not queue behind streams and calls, which can last for days.
        configuration.connectionPool.concurrentHTTP1ConnectionsPerHostSoftLimit = 10_000
        // A node closes an idle connection after 75 seconds, and a proxy after 60, which must not coincide with a request.
        configuration.connectionPool.idleTimeout = .seconds(30)
        // The caller decides whether to wait, or to try another node.
        configuration.connectionPool.retryConnectionEstablishment = false
        self.requests = HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
        configuration.timeout.read = silenceMax.map { TimeAmount($0) }
        self.streams = HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
    }

    deinit { for client in [self.requests, self.streams] { client.shutdown { _ in } } }

    package static func path(ofRun id: String) -> String { "/v1/runs/" + percentEncoded(id) }

    /// Returns a successful response, whose head must arrive within `timeout`.
    package func send(_ request: Request, timeout: Duration) async throws -> Answer {
        let answer =
            if let response = try await self.carrier?.open(request, timeout: timeout) {
                try await response.answer()
            } else {
                try await self.answer(self.execute(request, on: self.requests, timeout: timeout))
            }
        guard 200..<300 ~= answer.status.code else { throw NodeFailure.refused(answer) }
        return answer
    }

    /// Returns a response of any status, before its body has arrived.
    package func open(_ request: Request) async throws -> NodeResponse {
        if let response = try await self.carrier?.open(request, timeout: self.silenceMax) { return response }
        return NodeResponse(try await self.execute(request, on: self.streams, timeout: self.silenceMax), from: self)
    }

    /// Returns a successful response, before its body has arrived.
    package func stream(_ request: Request) async throws -> NodeResponse {
        let response = try await self.open(request)
        guard 200..<300 ~= response.status.code else { throw NodeFailure.refused(try await response.answer()) }
        return response
    }

    /// The server-sent events after the one with the id `position`. An empty position is not sent.
    package func events(_ path: String, after position: String) async throws -> NodeEvents {
        let headers = [("Accept", "text/event-stream")] + (position.isEmpty ? [] : [("Last-Event-ID", position)])
        return try await self.stream(Request("GET", path, headers: headers)).events(after: position)
    }

    private func answer(_ response: HTTPClientResponse) async throws -> Answer {
        do {
            let body = try await withTimeout(Self.bodyTimeout, throwing: NodeFailure.silent(Self.bodyTimeout)) {
                try await response.body.collect(upTo: Self.answerBytesMax)
            }
            return Answer(status: response.status, headers: response.headers, body: Array(buffer: body))
        } catch { throw Self.failure(error, timeout: self.silenceMax, wasConnected: true) }
    }

    private func execute(_ request: Request, on client: HTTPClient, timeout: Duration)
        async throws -> HTTPClientResponse
    {
        var prepared = HTTPClientRequest(url: self.address.base + request.path)
        prepared.method = HTTPMethod(rawValue: request.method)
        prepared.headers = HTTPHeaders(request.headers)
        if let token = self.address.token { prepared.headers.add(name: "Authorization", value: "Bearer \(token)") }
        if let name = self.address.namespace { prepared.headers.add(name: "Meshnode-Namespace", value: name) }
        if let body = request.body { prepared.body = .bytes(body) }
        if let next = request.pieces {
            prepared.body = .stream(AsyncThrowingStream { try next().map(ByteBuffer.init(bytes:)) }, length: .unknown)
        }
        let begun = ContinuousClock.now
        do {
            return try await DroppedHandshake.retrying {
                try await client.execute(prepared, timeout: TimeAmount(timeout))
            }
        } catch {
            throw Self.failure(error, timeout: timeout, wasConnected: .now - begun > self.connectTimeout)
        }
    }

    static func failure(_ error: any Error, timeout: Duration, wasConnected: Bool) -> any Error {
        if Task.isCancelled || error is CancellationError { return CancellationError() }
        return NodeFailure(error, timeout: timeout, wasConnected: wasConnected)
    }
}
