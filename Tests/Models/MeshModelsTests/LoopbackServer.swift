import MeshAPI
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization

/// An HTTP server on a free loopback port that answers each request with the next script. The last one repeats.
final class LoopbackServer: Sendable {
    enum Step: Sendable {
        case head(UInt, [String: String] = [:])
        case send(String)
        /// Waits until the server has received this many requests.
        case awaitRequests(Int)
        case pause(Duration)
        case end
        /// Closes the connection. A script without `end` or `cut` leaves the response open.
        case cut
    }

    struct Request: Sendable {
        var uri: String
        var headers: HTTPHeaders
        var body: JSONValue?
        var time = ContinuousClock.now
    }

    private struct State {
        var requests: [Request] = []
        var connections = 0
        var closed = 0
        var port = 0
    }

    private typealias Connection = NIOAsyncChannel<HTTPServerRequestPart, HTTPServerResponsePart>

    private let scripts: [[Step]]
    private let state = Mutex(State())

    private init(_ scripts: [[Step]]) { self.scripts = scripts }

    var url: String { "http://127.0.0.1:\(self.state.withLock { $0.port })" }
    var requests: [Request] { self.state.withLock { $0.requests } }
    var connections: Int { self.state.withLock { $0.connections } }
    var closedConnections: Int { self.state.withLock { $0.closed } }

    static func run<Result>(_ scripts: [[Step]], _ body: (LoopbackServer) async throws -> Result) async throws -> Result
    {
        let server = LoopbackServer(scripts)
        let listener = try await ServerBootstrap(group: .singletonMultiThreadedEventLoopGroup)
            .serverChannelOption(.backlog, value: 1024)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.configureHTTPServerPipeline(withPipeliningAssistance: false)
                    let connection = try Connection(wrappingChannelSynchronously: channel)
                    let task = Task { try? await server.serve(connection) }
                    channel.closeFuture.whenComplete { _ in task.cancel() }
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        server.state.withLock { $0.port = listener.localAddress?.port ?? 0 }
        defer { listener.close(promise: nil) }
        return try await body(server)
    }

    /// Waits for a condition. The test's time limit ends the wait.
    static func until(_ condition: () -> Bool) async throws {
        while !condition() { try await Task.sleep(for: .milliseconds(20)) }
    }

    private func serve(_ connection: Connection) async throws {
        self.state.withLock { $0.connections += 1 }
        defer { self.state.withLock { $0.closed += 1 } }
        try await connection.executeThenClose { inbound, outbound in
            var (request, body): (Request, [UInt8]) = (Request(uri: "", headers: [:]), [])
            for try await part in inbound {
                switch part {
                case .head(let head): (request, body) = (Request(uri: head.uri, headers: head.headers), [])
                case .body(let buffer): body += buffer.readableBytesView
                case .end:
                    request.body = try? JSON.decode(from: body)
                    let number = self.state.withLock { [request] in
                        $0.requests.append(request)
                        return $0.requests.count
                    }
                    for step in self.scripts[min(number, self.scripts.count) - 1] {
                        switch step {
                        case .head(let status, let headers):
                            let head = HTTPResponseHead(
                                version: .http1_1, status: .init(statusCode: Int(status)),
                                headers: .init(Array(headers)))
                            try await outbound.write(.head(head))
                        case .send(let text): try await outbound.write(.body(.byteBuffer(ByteBuffer(string: text))))
                        case .awaitRequests(let count): try await Self.until { self.requests.count >= count }
                        case .pause(let duration): try await Task.sleep(for: duration)
                        case .end: try await outbound.write(.end(nil))
                        case .cut: return
                        }
                    }
                }
            }
        }
    }
}

extension [LoopbackServer.Step] {
    /// A complete response.
    static func response(_ status: UInt, _ body: String, headers: [String: String] = [:]) -> Self {
        [.head(status, headers), .send(body), .end]
    }
}
