internal import MeshAPI
internal import NIOCore
internal import NIOHTTP1
internal import NIOSSL
internal import NIOTLS
internal import Synchronization

/// A program's connection to the proxy, with or without TLS. It closes when it is released.
final class ClientConnection: Sendable {
    let requests: MessageReader<HTTPRequestHead>
    private let usage: NetworkUsage
    /// What the program has connected to.
    private let address: String
    private let port: Int
    /// The hosts of the certificate that it got. Empty without TLS.
    private let certified = Mutex<[String]>([])

    /// Call it on the event loop.
    init(_ channel: any Channel, authority: CertificateAuthority, usage: NetworkUsage) throws {
        let pipeline = channel.pipeline.syncOperations
        var framing = HTTPResponseEncoder.Configuration()
        framing.automaticallySetFramingHeaders = false
        let encoder = HTTPResponseEncoder(configuration: framing)
        try pipeline.addHandlers(encoder, HTTPRequestDecoder.bounded())
        self.requests = try MessageReader(channel)
        self.address = channel.localAddress?.ipAddress ?? ""
        self.port = channel.localAddress?.port ?? 0
        guard usage.admitConnection() else { throw Refusal("there are too many connections") }
        self.usage = usage
        let greeting = SNIHandler { [weak self, address = self.address] result in
            let name: String? = if case .hostname(let name) = result { name } else { nil }
            // Clients send no name for an address, and Java sends none that lacks a dot.
            let hosts =
                name.flatMap { Origin.normalized(host: $0[...]) }.map { [$0] } ?? [address] + authority.ruleHosts
            self?.certified.withLock { $0 = hosts }
            do {
                try pipeline.addHandler(
                    NIOSSLServerHandler(context: authority.context(for: hosts)), position: .before(encoder))
            } catch { channel.close(promise: nil) }
            return channel.eventLoop.makeSucceededVoidFuture()
        }
        try pipeline.addHandler(TLSDetector(adding: ByteToMessageHandler(greeting)), position: .first)
    }

    deinit {
        self.channel.close(promise: nil)
        self.usage.didDisconnect()
    }

    var channel: any Channel { self.requests.channel }
    var certifiedHost: String? { self.certified.withLock { $0.first } }

    /// The request's `Host`, which must be where the program has connected to.
    func origin(of head: HTTPRequestHead) throws(Refusal) -> Origin {
        let hosts = head.headers["Host"]
        // Cargo leaves out the port.
        guard hosts.count == 1,
            let origin = Origin(isSecure: self.certifiedHost != nil, authority: hosts[0][...], defaultPort: self.port)
        else {
            throw Refusal("it needs one Host header, with a plain name or address")
        }
        guard origin.port == self.port, origin.addressInSandbox == self.address,
            self.certified.withLock({ $0.isEmpty || $0.contains(origin.host) })
        else { throw Refusal("its Host header differs from the host and port that it was sent to") }
        return origin
    }

    /// The method and the URL, also of a request that is not valid.
    func describe(_ head: HTTPRequestHead) -> String {
        let scheme = self.certifiedHost == nil ? "http://" : "https://"
        let url =
            head.uri.hasPrefix("/") ? scheme + (head.headers.first(name: "Host") ?? self.address) + head.uri : head.uri
        return "\(head.method.rawValue) "
            + printable(String(decoding: url.utf8.prefix(ProxyRequest.shownBytesMax), as: UTF8.self))
    }

    /// Adds a handler behind itself if the first byte begins a TLS handshake.
    private final class TLSDetector: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        private static let handshakeRecord: UInt8 = 22

        private var handler: (any ChannelHandler)?

        init(adding handler: any ChannelHandler) { self.handler = handler }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            if let handler = self.handler.take(),
                Self.unwrapInboundIn(data).readableBytesView.first == Self.handshakeRecord
            {
                try? context.pipeline.syncOperations.addHandler(handler, position: .after(self))
            }
            context.fireChannelRead(data)
        }
    }
}
