internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import NIOSSL
internal import NIOWebSocket

/// A WebSocket to a service outside the mesh. It applies the node's `NetworkSettings`, and closes when it is released.
package final class OutboundSocket: Sendable {
    /// For one message, and for those that wait to be received.
    private static let bytesMax = 4 << 20
    private static let openTimeout = Duration.seconds(15)
    /// A firewall drops an idle connection without a word, so only a missing pong shows that.
    private static let pingPeriod = TimeAmount.seconds(10)
    private static let silenceMax = Duration.seconds(30)

    private let channel: any Channel
    private let messages: MessageQueue

    deinit { self.close() }

    /// Returns once the server has accepted the upgrade. Errors do not repeat the URL, whose query may be a credential.
    package init(to url: String, network: NetworkSettings = .current) async throws {
        let target = try Target(url)
        try ClosedTargets.check(target.httpOrigin)
        let proxy = network.proxy(for: target.httpOrigin)
        let listener = Listener()
        let channel = try await Self.connect(to: target, through: proxy)
        do {
            try await withTimeout(Self.openTimeout) {
                try await withTaskCancellationHandler {
                    if let proxy { try await ProxyTunnel.open(channel, through: proxy, to: target.hostAndPort) }
                    try await Self.upgrade(channel, to: target, network, listener)
                } onCancel: {
                    channel.close(promise: nil)
                }
            }
        } catch {
            channel.close(promise: nil)
            guard error is TimedOut else { throw error }
            throw NetworkFailure(
                .timeout, "the WebSocket did not open in time", hint: "check the firewall and the proxy")
        }
        channel.eventLoop.scheduleRepeatedTask(initialDelay: Self.pingPeriod, delay: Self.pingPeriod) { task in
            guard channel.isActive else { return task.cancel() }
            Self.write(.ping, ByteBuffer(), to: channel)
        }
        self.channel = channel
        self.messages = listener.messages
    }

    /// Waits for a message. Throws once the connection has ended and its messages have been received.
    package func receive() async throws -> [UInt8] {
        guard let message = try await self.messages.receive(countMax: 1).first else { throw CancellationError() }
        return message
    }

    /// The message is lost if the connection has ended.
    package func send(text: [UInt8]) { Self.write(.text, ByteBuffer(bytes: text), to: self.channel) }

    package func close() {
        Self.write(.connectionClose, ByteBuffer(integer: UInt16(1_000)), to: self.channel)
        self.channel.close(promise: nil)
    }

    package func close(after delay: Duration) {
        self.channel.eventLoop.scheduleTask(in: TimeAmount(delay)) { [weak self] in self?.close() }
    }

    private static func write(_ opcode: WebSocketOpcode, _ data: ByteBuffer, to channel: any Channel) {
        // A server that reads nothing would let the buffer grow without limit.
        guard channel.isWritable else { return channel.close(promise: nil) }
        channel.writeAndFlush(WebSocketFrame(fin: true, opcode: opcode, maskKey: .random(), data: data), promise: nil)
    }

    private static func connect(to target: Target, through proxy: NetworkSettings.Proxy?) async throws -> any Channel {
        if let proxy, proxy.server == nil { throw proxy.unusable }
        let (host, port) = proxy?.server ?? (host: target.host, port: target.port)
        do {
            return try await ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup).connectTimeout(.seconds(5))
                .connect(host: host, port: port).get()
        } catch {
            let cause = NetworkFailure(error, hiding: nil)
            throw proxy?.unreachable(cause) ?? cause
        }
    }

    private static func upgrade(
        _ channel: any Channel, to target: Target, _ network: NetworkSettings, _ listener: Listener
    ) async throws {
        let tls = target.isSecure ? try NIOSSLContext(configuration: network.tls) : nil
        let client = WebSocketClient(messageBytesMax: self.bytesMax, silenceMax: self.silenceMax, listener: listener)
        try await channel.eventLoop.submit {
            guard channel.isActive else { return listener.didEnd(.closed) }
            if let tls { try WebSocketClient.secure(channel, with: tls, for: target.host) }
            try client.configure(channel)
            WebSocketClient.request(target.path, headers: ["Host": target.authority], on: channel)
        }.get()
        _ = try await listener.handshake.receive()
    }

    private struct Target: Sendable {
        let isSecure: Bool
        /// Without the brackets of an IPv6 address.
        let host: String
        let port: Int
        /// As the URL has it.
        let authority: String
        /// With the query.
        let path: String

        init(_ url: String) throws(NetworkFailure) {
            guard let parts = URLComponents(string: url), let scheme = parts.scheme?.lowercased(),
                ["ws", "wss"].contains(scheme), let host = parts.encodedHost, !host.isEmpty,
                (1...65_535).contains(parts.port ?? 80)
            else { throw NetworkFailure(.other, "the URL is not that of a WebSocket", hint: "check the server") }
            self.isSecure = scheme == "wss"
            self.host = host.filter { $0 != "[" && $0 != "]" }
            self.port = parts.port ?? (self.isSecure ? 443 : 80)
            self.authority = host + (parts.port.map { ":\($0)" } ?? "")
            let path = parts.percentEncodedPath.isEmpty ? "/" : parts.percentEncodedPath
            self.path = path + (parts.percentEncodedQuery.map { "?" + $0 } ?? "")
        }

        var hostAndPort: String { (self.host.contains(":") ? "[\(self.host)]" : self.host) + ":\(self.port)" }
        var httpOrigin: String { (self.isSecure ? "https://" : "http://") + self.hostAndPort }
    }

    private struct Listener: WebSocketListener {
        /// Gets no message, and ends when the handshake does.
        let handshake = MessageQueue()
        let messages = MessageQueue(bytesMax: OutboundSocket.bytesMax)

        var isFull: Bool { false }

        func didOpen() { self.handshake.finish() }

        func didReceive(_ message: ByteBuffer) {
            guard (try? self.messages.offer(Array(message.readableBytesView))) == false else { return }
            self.finish("the server sends faster than this node can receive")
        }

        func didEnd(_ end: WebSocketClient.End) {
            switch end {
            case .refused(let status, _): self.finish("the server has refused the WebSocket with HTTP \(status)")
            case .closed: self.finish("the connection was closed")
            case .silent: self.finish("the server has sent nothing for \(OutboundSocket.silenceMax)")
            case .failed(let error):
                let failure = NetworkFailure(error, hiding: nil)
                self.finish(failure.message, hint: failure.hint)
            }
        }

        private func finish(_ message: String, hint: String = "") {
            let error = MeshError(.unavailable, message, hint: hint)
            self.handshake.finish(throwing: error)
            self.messages.finish(throwing: error)
        }
    }
}
