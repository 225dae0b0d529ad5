package import NIOCore

/// Asks an HTTP proxy for a tunnel (RFC 9110, 9.3.6), for a protocol in which the client speaks first.
package final class ProxyTunnel: ChannelInboundHandler, RemovableChannelHandler {
    package typealias InboundIn = ByteBuffer

    private static let headBytesMax = 16 << 10

    private var head: [UInt8] = []
    /// Gets nil if the proxy sends no status.
    private var status: EventLoopPromise<Int?>?

    private init(status: EventLoopPromise<Int?>) { self.status = status }

    /// Returns once the channel, which is connected to the proxy, leads to `authority`. Closing the channel ends the wait.
    package static func open(_ channel: any Channel, through proxy: NetworkSettings.Proxy, to authority: String)
        async throws
    {
        let credentials = proxy.credentials.map { "Proxy-Authorization: Basic \($0)\r\n" } ?? ""
        let request = "CONNECT \(authority) HTTP/1.1\r\nHost: \(authority)\r\n\(credentials)\r\n"
        let status = try await channel.eventLoop.flatSubmit { () -> EventLoopFuture<Int?> in
            let status = channel.eventLoop.makePromise(of: Int?.self)
            do { try channel.pipeline.syncOperations.addHandler(ProxyTunnel(status: status)) } catch {
                status.succeed(nil)
            }
            channel.writeAndFlush(ByteBuffer(string: request), promise: nil)
            return status.futureResult
        }.get()
        if status == 407 { throw proxy.lackingCredentials }
        guard let status, (200..<300).contains(status) else { throw proxy.refusedTunnel }
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        self.head += Self.unwrapInboundIn(data).readableBytesView
        guard self.head.firstRange(of: Array("\r\n\r\n".utf8)) != nil else {
            if self.head.count > Self.headBytesMax { context.close(promise: nil) }
            return
        }
        let words = String(decoding: self.head.prefix { $0 != UInt8(ascii: "\r") }, as: UTF8.self).split(separator: " ")
        let status = self.status.take()
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
        status?.succeed(words.dropFirst().first.flatMap { Int($0) })
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    package func handlerRemoved(context: ChannelHandlerContext) { self.status.take()?.succeed(nil) }
}
