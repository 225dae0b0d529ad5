internal import MeshAPI
internal import MeshClient
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import NIOSSL

/// A WebSocket to a node. It closes when it is released.
final class WebSocket: Sendable {
    private static let messageBytesMax = 40 << 20

    let address: NodeAddress
    let channel: any Channel
    private let messages: Inbox<ByteBuffer>

    deinit { self.close() }

    /// Returns once the node has accepted the upgrade, and throws the node's error if it refuses.
    init(to address: NodeAddress, path: String) async throws {
        let listener = Listener(address: address)
        do { self.channel = try await Self.connect(to: address, listener: listener) } catch {
            throw AgentError(.unreachable(error), at: address)
        }
        self.address = address
        self.messages = listener.messages
        Self.upgrade(self.channel, to: path, at: address)
        _ = try await listener.handshake.take()
    }

    static func connect(to address: NodeAddress, listener: any WebSocketListener) async throws -> any Channel {
        let client = WebSocketClient(
            messageBytesMax: Self.messageBytesMax, silenceMax: NodeAPI.silenceDefault, listener: listener)
        let tls = try address.tls.map { try NIOSSLContext(configuration: $0) }
        let bootstrap = ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup).connectTimeout(.seconds(5))
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    if let tls, case .host(let host, _, _) = address.place {
                        try WebSocketClient.secure(channel, with: tls, for: host)
                    }
                    try client.configure(channel)
                }
            }
        return switch address.place {
        case .socket(let path): try await bootstrap.connect(unixDomainSocketPath: path).get()
        case .host(let host, let port, _): try await bootstrap.connect(host: host, port: port).get()
        }
    }

    static func upgrade(_ channel: any Channel, to path: String, at address: NodeAddress) {
        var headers: HTTPHeaders = ["Host": address.authority]
        if let token = address.token { headers.add(name: "Authorization", value: "Bearer \(token)") }
        WebSocketClient.request(path, headers: headers, on: channel)
    }

    func close() { self.channel.close(promise: nil) }

    /// Waits for messages. It throws once the connection has ended.
    func take() async throws -> [ByteBuffer] {
        let messages = try await self.messages.take()
        if messages.count >= unreadMax { self.channel.read() }
        return messages
    }
}

private let unreadMax = 64

private struct Listener: WebSocketListener {
    let address: NodeAddress
    let handshake = Inbox<Never>()
    let messages = Inbox<ByteBuffer>()

    var isFull: Bool { self.messages.count >= unreadMax }

    func didOpen() { self.handshake.finish() }

    func didReceive(_ message: ByteBuffer) { self.messages.add(message) }

    func didEnd(_ end: WebSocketClient.End) {
        let error = self.error(for: end)
        self.handshake.finish(throwing: error)
        self.messages.finish(throwing: error)
    }

    private func error(for end: WebSocketClient.End) -> AgentError {
        switch end {
        case .refused(let status, _) where status < 300:
            AgentError(.connectionFailed, "\(self.address.description) does not take workers")
        case .refused(let status, let body): AgentError(status: status, body: body, at: self.address)
        case .closed: AgentError(.connectionFailed, "the connection to \(self.address.description) was closed")
        case .silent: AgentError(.silent(NodeAPI.silenceDefault), at: self.address)
        case .failed(let error):
            AgentError(NodeFailure(error, timeout: NodeAPI.silenceDefault, wasConnected: true), at: self.address)
        }
    }
}
