internal import MeshClient
internal import MeshModels
internal import NIOCore
internal import NIOHTTP1
internal import NIOSSL
internal import NIOTLS

/// Waits for a server's TLS handshake, and checks that its certificate names the host (RFC 9525).
///
/// NIOSSL's own check also accepts a certificate for the peer's address. A forged DNS answer would then get a rule's
/// secrets, and in a tunnel that address is the proxy's.
final class ServerHandshake: ChannelInboundHandler {
    typealias InboundIn = NIOAny

    private let host: String
    /// It exists once the handler is in a pipeline. Only its first result counts.
    private(set) var done: EventLoopPromise<Void>?

    init(host: String) { self.host = host }

    func handlerAdded(context: ChannelHandlerContext) { self.done = context.eventLoop.makePromise() }

    func handlerRemoved(context: ChannelHandlerContext) { self.done?.fail(ChannelError.eof) }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .handshakeCompleted? = event as? TLSUserEvent else { return }
        let certificate = try? context.pipeline.syncOperations.nioSSL_peerCertificate()
        if certificate?._subjectAlternativeNames().contains(where: self.isHost) == true {
            self.done?.succeed()
        } else {
            let reason = "the server's certificate does not have \(self.host) among its alternative names"
            self.done?.fail(Refusal(reason, status: .badGateway))
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        self.done?.fail(error)
        context.fireErrorCaught(error)
    }

    private func isHost(_ name: _SubjectAlternativeName) -> Bool {
        if let address = IPNetwork(self.host)?.bytes {
            return name.nameType == .ipAddress
                && name.contents.elementsEqual(address.suffix(self.host.contains(":") ? 16 : 4))
        }
        return ServerName.matches(self.host, name)
    }
}
