internal import NIOCore

/// Answers a sandbox's DNS queries (RFC 1035) without asking anybody. Every name leads to the proxy, which can then
/// explain why it refuses a request.
final class NameServer: ChannelInboundHandler, Sendable {
    typealias InboundIn = AddressedEnvelope<ByteBuffer>
    typealias OutboundOut = AddressedEnvelope<ByteBuffer>

    private static let headerBytes = 12
    /// A response without an error, with recursion desired and available.
    private static let responseFlags: UInt16 = 0x8180
    /// The type A in the class IN.
    private static let addressType: UInt32 = 0x0001_0001
    private static let pointerToQuestion: UInt16 = 0xC00C
    private static let lifeSeconds: UInt32 = 60

    private let usage: NetworkUsage

    init(usage: NetworkUsage) { self.usage = usage }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let query = Self.unwrapInboundIn(data)
        guard context.channel.isWritable, let answer = self.answer(to: query.data) else { return }
        context.writeAndFlush(
            Self.wrapOutboundOut(.init(remoteAddress: query.remoteAddress, data: answer)), promise: nil)
    }

    private func answer(to query: ByteBuffer) -> ByteBuffer? {
        var rest = query
        guard let id: UInt16 = rest.readSlice(length: Self.headerBytes)?.getInteger(at: 0) else { return nil }
        var labels = [String]()
        while let label = rest.readLengthPrefixedSlice(as: UInt8.self), label.readableBytes > 0 {
            labels.append(String(buffer: label))
        }
        guard let type: UInt32 = rest.readInteger() else { return nil }
        let origin =
            type == Self.addressType ? Origin(isSecure: true, authority: labels.joined(separator: ".")[...]) : nil
        var answer = ByteBuffer()
        // The counts are of questions, answers, authorities and additional records.
        for field in [id, Self.responseFlags, 1, origin == nil ? 0 : 1, 0, 0] { answer.writeInteger(field) }
        answer.writeBytes(query.readableBytesView.dropFirst(Self.headerBytes).dropLast(rest.readableBytes))
        guard let origin else { return answer }
        self.usage.didLookUp(origin.host)
        let address = origin.addressInSandbox.split(separator: ".").compactMap { UInt8($0) }
        answer.writeMultipleIntegers(
            Self.pointerToQuestion, type, Self.lifeSeconds, UInt16(address.count))
        answer.writeBytes(address)
        return answer
    }
}
