internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import NIOCore
internal import Synchronization

/// Writes a response to a client's connection: in one frame if it is small, and otherwise in parts.
final class FrameWriter: ResponseBodyWriter, Sendable {
    private let id: UInt64
    private let exchange: FrameExchange
    private let outbox: MessageQueue
    private let timeout: Duration
    private let isText: Bool
    /// The body so far, or nil if it is sent in parts.
    private let collected: Mutex<[UInt8]?>

    private init(
        _ id: UInt64, _ response: Response, _ exchange: FrameExchange, _ outbox: MessageQueue, timeout: Duration
    ) {
        (self.id, self.exchange, self.outbox, self.timeout) = (id, exchange, outbox, timeout)
        self.isText = response.head.isEventStream
        self.collected = Mutex(response.body.contentLength ?? .max <= ResponseFrame.partBytesMax ? [] : nil)
    }

    /// Returns the last frame, which the caller sends once it has freed the request's place.
    @concurrent
    static func write(
        _ response: Response, as id: UInt64, of exchange: FrameExchange, to outbox: MessageQueue, timeout: Duration
    ) async -> [UInt8] {
        let writer = FrameWriter(id, response, exchange, outbox, timeout: timeout)
        exchange.allowCancellation()
        do {
            if writer.collected.withLock({ $0 == nil }) {
                if response.head.isEventStream { exchange.beginStream() }
                var head = ResponseFrame(id)
                head.add(status: response.status, headers: response.headers)
                try await outbox.send(head.end("more"))
            }
            try await response.body.write(writer)
            try await outbox.waitForRoom()
        } catch { return ResponseFrame(id).end("broken") }
        guard let body = writer.collected.withLock({ $0 }) else { return ResponseFrame(id).end() }
        return ResponseFrame.whole(id, status: response.status, headers: response.headers, body: body)
    }

    @concurrent
    func write(_ buffer: ByteBuffer) async throws {
        guard self.collected.withLock({ $0?.append(contentsOf: buffer.readableBytesView) }) == nil else { return }
        var rest = buffer
        while rest.readableBytes > 0,
            let part = rest.readBytes(length: min(rest.readableBytes, ResponseFrame.partBytesMax))
        {
            try await self.exchange.reservePart(within: self.timeout)
            var frame = ResponseFrame(self.id, capacity: part.count)
            frame.add(part: part[...], isText: self.isText)
            try await self.outbox.send(frame.end("more"))
        }
    }

    @concurrent
    func finish(_ trailingHeaders: HTTPFields?) async throws {}
}
