internal import MeshAPI
internal import MeshRuns
internal import NIOCore
internal import NIOWebSocket
internal import Synchronization

/// A frame of the worker protocol (docs/reference/worker-protocol.md).
typealias Frame = [String: ExactJSON]

/// Takes the frames of a run.
protocol FrameSink: Sendable {
    func send(encoded bytes: [UInt8]) throws(AgentError)
    func waitForRoom() async throws
}

extension FrameSink {
    func send(_ frame: WorkerFrame, id: Int) throws(AgentError) {
        try self.send(encoded: Array("{\"id\":\(id),".utf8) + JSON.encode(frame).dropFirst())
    }
}

/// Sends frames in order, and joins those that are waiting into one message.
final class FrameWriter: FrameSink {
    private struct State {
        var messages: [ByteBuffer] = []
        /// Bytes that the socket has not taken.
        var backlog = 0
    }

    private static let frameBytesMax = 32 << 20
    private static let batchBytes = 256 << 10
    /// Streaming agents wait above the first limit. The connection is given up above the second.
    private static let backlogBytes = (pause: 1 << 20, max: 256 << 20)

    private let channel: any Channel
    private let state = Mutex(State())
    private let written = Signal(period: .seconds(1))

    init(_ channel: any Channel) { self.channel = channel }

    func send(_ frame: Frame) throws(AgentError) { try self.send(encoded: JSON.encode(frame)) }

    /// A node ends a worker that sends a message over its limit, so such a frame is refused here.
    func send(encoded bytes: [UInt8]) throws(AgentError) {
        guard bytes.count <= Self.frameBytesMax else {
            throw AgentError(.tooLarge, "a value has \(bytes.count) bytes as JSON; the limit is 16 MiB")
        }
        let (isFirst, backlog) = self.state.withLock { state in
            let isFirst = state.messages.isEmpty
            if state.messages.last?.readableBytes ?? .max >= Self.batchBytes { state.messages.append(ByteBuffer()) }
            state.messages[state.messages.count - 1].writeBytes(bytes)
            state.messages[state.messages.count - 1].writeInteger(UInt8(ascii: "\n"))
            state.backlog += bytes.count + 1
            return (isFirst, state.backlog)
        }
        if backlog > Self.backlogBytes.max { self.channel.close(promise: nil) }
        if isFirst { self.channel.eventLoop.execute { self.flush() } }
    }

    func waitForRoom() async throws {
        while case let version = self.written.version, self.state.withLock({ $0.backlog }) > Self.backlogBytes.pause {
            try await self.written.wait(after: version)
        }
    }

    /// Closes the connection once the frames so far have been written.
    func close() {
        self.channel.eventLoop.execute {
            self.flush()
            let frame = WebSocketFrame(
                fin: true, opcode: .connectionClose, maskKey: .random(), data: ByteBuffer(integer: UInt16(1_000)))
            self.channel.writeAndFlush(frame).whenComplete { _ in self.channel.close(promise: nil) }
        }
    }

    private func flush() {
        for message in self.state.withLock({ exchange(&$0.messages, with: []) }) {
            let count = message.readableBytes
            self.channel.write(WebSocketFrame(fin: true, opcode: .text, maskKey: .random(), data: message))
                .whenComplete { _ in
                    self.state.withLock { $0.backlog -= count }
                    self.written.fire()
                }
        }
        self.channel.flush()
    }
}
