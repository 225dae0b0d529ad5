internal import NIOCore
internal import Synchronization

/// Stops reading from a peer that has not shown a credential, once it has sent some bytes.
final class ReadAllowance: ChannelDuplexHandler, Sendable {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = NIOAny

    private let channel: any Channel
    /// Nil once the limit has ended.
    private let bytesLeft: Mutex<Int?>

    init(bytes: Int, on channel: any Channel) {
        self.channel = channel
        self.bytesLeft = Mutex(bytes)
    }

    func lift() {
        self.bytesLeft.withLock { $0 = nil }
        self.channel.read()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let count = self.unwrapInboundIn(data).readableBytes
        self.bytesLeft.withLock { $0? -= count }
        context.fireChannelRead(data)
    }

    func read(context: ChannelHandlerContext) {
        if self.bytesLeft.withLock({ $0 ?? 1 > 0 }) { context.read() }
    }
}
