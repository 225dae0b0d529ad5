internal import MeshAPI
internal import MeshWorkers
internal import NIOCore

/// Writes the frames of a queue as the lines of messages. It is used only on its channel's event loop.
///
/// One message is written at a time. Frames that come meanwhile share the next one, and a peer that does not read leaves
/// them in the queue, whose limit then holds back their producers.
final class FramePump {
    private let frames: MessageQueue
    private let done: EventLoopPromise<Void>
    private let write: (ByteBuffer) -> EventLoopFuture<Void>
    private var isWriting = false

    /// - Parameter done: succeeds when the queue has ended and its frames are written, and fails with a write.
    init(_ frames: MessageQueue, done: EventLoopPromise<Void>, write: @escaping (ByteBuffer) -> EventLoopFuture<Void>) {
        self.frames = frames
        self.done = done
        self.write = write
    }

    func run() {
        guard !self.isWriting else { return }
        guard let batch = self.frames.take(bytesMax: WebSocket.batchBytes) else { return self.done.succeed() }
        guard !batch.isEmpty else { return }
        var message = ByteBufferAllocator().buffer(capacity: batch.reduce(0) { $0 + $1.count + 1 })
        for frame in batch {
            if message.readableBytes > 0 { message.writeInteger(UInt8(0x0A)) }
            message.writeBytes(frame)
        }
        self.isWriting = true
        self.write(message).assumeIsolated().whenComplete { result in
            if case .failure(let error) = result { return self.done.fail(error) }
            self.isWriting = false
            self.run()
        }
    }
}
