internal import Glibc
internal import MeshCore
internal import NIOCore
internal import NIOPosix

/// Finds out whether a given node answers at an address.
///
/// It hangs up after the second packet of the handshake, which names the responder. The responder never learns who has
/// dialled, so the stream between the two is not replaced.
final class IdentityCheck: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    static let connectTimeout = TimeAmount.seconds(3)
    static let answerTimeout = TimeAmount.seconds(2)
    private static let packetBytesMax = 1024

    private let expected: NodeID
    private let outcome: EventLoopPromise<DialOutcome>
    private var handshake: InitiatorHandshake
    private var inbound = ByteBuffer()
    private var timeout: Scheduled<Void>?

    private init(expected: NodeID, context: StreamContext, outcome: EventLoopPromise<DialOutcome>) {
        self.expected = expected
        self.handshake = InitiatorHandshake(context)
        self.outcome = outcome
    }

    /// Completes `outcome` within the sum of the two timeouts.
    static func dial(
        _ node: NodeID, at endpoint: Endpoint, context: StreamContext, on loop: any EventLoop,
        outcome: EventLoopPromise<DialOutcome>
    ) {
        guard let address = endpoint.socketAddress() else { return outcome.succeed(.unreachable) }
        ClientBootstrap(group: loop).connectTimeout(Self.connectTimeout)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(
                        IdentityCheck(expected: node, context: context, outcome: outcome))
                }
            }
            .connect(to: address)
            .whenFailure { outcome.succeed(($0 as? IOError)?.errnoCode == ECONNREFUSED ? .refused : .unreachable) }
    }

    func channelActive(context: ChannelHandlerContext) {
        guard let packet = try? self.handshake.first() else { return context.close(promise: nil) }
        self.timeout = context.eventLoop.assumeIsolated().scheduleTask(in: Self.answerTimeout) {
            context.close(promise: nil)
        }
        var out = context.channel.allocator.buffer(capacity: 2 + packet.count)
        out.writeInteger(UInt16(packet.count))
        out.writeBytes(packet)
        context.writeAndFlush(self.wrapOutboundOut(out), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        self.inbound.writeImmutableBuffer(self.unwrapInboundIn(data))
        guard let length = self.inbound.getInteger(at: 0, as: UInt16.self).map({ Int($0) }) else { return }
        if length > Self.packetBytesMax {
            self.outcome.succeed(.stranger)
        } else {
            guard let packet = self.inbound.getBytes(at: 2, length: length) else { return }
            self.outcome.succeed(self.judge(packet))
        }
        context.close(promise: nil)
    }

    private func judge(_ packet: [UInt8]) -> DialOutcome {
        do { return try self.handshake.second(packet).peer.id == self.expected ? .reached : .stranger } catch {
            // The member itself may refuse, for example while it is busy or has missed a rotation of the keys.
            return error.code == nil || error == .wrongMesh ? .stranger : .inconclusive
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    /// A promise keeps its first value.
    func channelInactive(context: ChannelHandlerContext) {
        self.timeout?.cancel()
        self.outcome.succeed(.inconclusive)
    }
}
