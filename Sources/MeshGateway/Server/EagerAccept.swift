internal import NIOCore

/// Keeps a listener accepting up to its limit of connections.
///
/// NIO stops when ten connections wait for the server's task. On a busy node that task seldom runs, and a health check
/// would stay in the kernel's queue behind all other new connections.
final class EagerAccept: ChannelInboundHandler, Sendable {
    typealias InboundIn = any Channel

    /// Behind the handlers that enforce the limit and that pause after an error, so they can still withhold a read.
    ///
    /// - Parameter batch: the connections for one turn of the event loop, by which the limit can be exceeded.
    static func add(to listener: any Channel, batch: Int) async throws {
        try await listener.setOption(.maxMessagesPerRead, value: UInt(batch)).get()
        try await listener.eventLoop.submit {
            let pipeline = listener.pipeline.syncOperations
            try pipeline.addHandler(EagerAccept(), position: .after(pipeline.context(name: "AcceptHandler").handler))
        }.get()
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        context.fireChannelReadComplete()
        context.read()
    }
}
