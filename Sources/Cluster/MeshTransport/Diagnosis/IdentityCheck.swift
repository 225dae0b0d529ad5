internal import Glibc
internal import MeshCore
internal import NIOCore
internal import NIOPosix

/// Finds out which node answers at an address.
///
/// It hangs up after the second packet of the handshake, which names the responder. The responder never learns who has
/// dialled, so the stream between the two is not replaced.
final class IdentityCheck: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    enum Finding: Sendable {
        case node(NodeID)
        case refusal(StreamRefusal)
        /// No packet of a handshake has arrived.
        case failure(DialOutcome)

        func outcome(expecting expected: NodeID) -> DialOutcome {
            switch self {
            case .node(let node): node == expected ? .reached : .stranger
            case .refusal(let refusal) where refusal.isOfOlderProtocol: .inconclusive
            // The member itself may refuse, for example while it is busy or has missed a rotation of the keys.
            case .refusal(let refusal): refusal.code == nil || refusal == .wrongMesh ? .stranger : .inconclusive
            case .failure(let outcome): outcome
            }
        }
    }

    static let connectTimeout = TimeAmount.seconds(3)
    static let answerTimeout = TimeAmount.seconds(2)
    private static let packetBytesMax = 1024

    private let finding: EventLoopPromise<Finding>
    private var handshake: InitiatorHandshake
    private var inbound = ByteBuffer()
    private var timeout: Scheduled<Void>?

    private init(_ handshake: InitiatorHandshake, finding: EventLoopPromise<Finding>) {
        self.handshake = handshake
        self.finding = finding
    }

    /// Completes `finding` within the sum of the two timeouts, on the promise's loop.
    static func dial(_ endpoint: Endpoint, with handshake: InitiatorHandshake, finding: EventLoopPromise<Finding>) {
        guard let address = endpoint.socketAddress() else { return finding.succeed(.failure(.unreachable)) }
        ClientBootstrap(group: finding.futureResult.eventLoop).connectTimeout(Self.connectTimeout)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(IdentityCheck(handshake, finding: finding))
                }
            }
            .connect(to: address)
            .whenFailure { error in
                finding.succeed(.failure((error as? IOError)?.errnoCode == ECONNREFUSED ? .refused : .unreachable))
            }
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
            self.finding.succeed(.failure(.stranger))
        } else {
            guard let packet = self.inbound.getBytes(at: 2, length: length) else { return }
            self.finding.succeed(self.judge(packet))
        }
        context.close(promise: nil)
    }

    private func judge(_ packet: [UInt8]) -> Finding {
        do { return .node(try self.handshake.second(packet).peer.id) } catch { return .refusal(error) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    /// A promise keeps its first value.
    func channelInactive(context: ChannelHandlerContext) {
        self.timeout?.cancel()
        self.finding.succeed(.failure(.inconclusive))
    }
}
