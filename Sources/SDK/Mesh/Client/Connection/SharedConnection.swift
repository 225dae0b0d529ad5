internal import MeshAPI
internal import MeshClient
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// One WebSocket that carries a client's requests to a node (docs/reference/connection.md).
final class SharedConnection: WebSocketListener {
    enum Opening {
        case open
        case refused(status: UInt)
        /// The peer has ended the connection before the upgrade.
        case dropped
        case unreachable(NodeFailure)
    }

    private struct Request {
        let frames = Inbox<ResponseFrame>()
        /// Until the response's first frame.
        var limit: (deadline: ContinuousClock.Instant, timeout: Duration)?
    }

    private struct State {
        var opening: Opening?
        var channel: (any Channel)?
        var writer: FrameWriter?
        var hasEnded = false
        var lastID = 0
        var requests: [Int: Request] = [:]
    }

    /// Cancels its request when the response is released before its end.
    private final class Reader {
        private let id: Int
        private let connection: SharedConnection
        /// Keeps the connection open.
        private let link: NodeLink
        private var frames: Inbox<ResponseFrame>.Reader

        init(_ id: Int, _ frames: Inbox<ResponseFrame>, of connection: SharedConnection, _ link: NodeLink) {
            (self.id, self.frames, self.connection, self.link) = (id, .init(frames), connection, link)
        }

        deinit { self.connection.cancel(self.id) }

        func next() async throws -> ResponseFrame? {
            guard let frame = try await self.frames.next() else { return nil }
            if frame.isBroken { throw NodeFailure.broken(ChannelError.eof) }
            if frame.hasMore, frame.head == nil { self.connection.write(RequestFrame.read(self.id)) }
            return frame
        }
    }

    private let state = Mutex(State())
    private let didSettle = Signal(period: .seconds(1))

    init(to address: NodeAddress) {
        // No one request owns the connection, so cancelling one must not end the attempt.
        Task {
            do {
                let channel = try await WebSocket.connect(to: address, listener: self)
                self.attach(channel)
                WebSocket.upgrade(channel, to: "/v1/connect", at: address)
            } catch {
                self.end(.unreachable(.unreachable(error)), failing: .unreachable(error))
            }
        }
    }

    var hasEnded: Bool { self.state.withLock { $0.hasEnded } }

    func close() { self.didEnd(.closed) }

    func opened(within timeout: Duration) async throws -> Opening {
        let deadline = ContinuousClock.now + timeout
        while true {
            let version = self.didSettle.version
            if let opening = self.state.withLock({ $0.opening }) { return opening }
            guard .now < deadline else { return .unreachable(.silent(timeout)) }
            try await self.didSettle.wait(after: version)
        }
    }

    func send(_ request: NodeAPI.Request, timeout: Duration, keeping link: NodeLink) async throws -> NodeResponse? {
        try Task.checkCancellation()
        let entry = Request(limit: (.now + timeout, timeout))
        let id = self.state.withLock { state -> Int? in
            guard !state.hasEnded else { return nil }
            state.lastID += 1
            state.requests[state.lastID] = entry
            return state.lastID
        }
        guard let id else { return nil }
        let reader = Reader(id, entry.frames, of: self, link)
        self.write(RequestFrame.encode(request, id: id))
        guard let first = try await reader.next(), let head = first.head else {
            throw NodeFailure.broken(ChannelError.eof)
        }
        var unread = Optional(first.bytes)
        return NodeResponse(status: head.status, headers: head.headers) {
            if let bytes = unread.take() { return bytes }
            return try await reader.next()?.bytes
        }
    }

    // MARK: WebSocketListener

    /// The node sends no more of a response than its reader has room for.
    var isFull: Bool { false }

    func didOpen() {
        self.state.withLock { $0.opening = $0.opening ?? .open }
        self.didSettle.fire()
    }

    func didReceive(_ message: ByteBuffer) {
        for line in Array(buffer: message).split(separator: 0x0A) {
            do {
                guard let frame = try ResponseFrame(Array(line)) else { continue }
                let request = self.state.withLock { state in
                    state.requests[frame.id]?.limit = nil
                    return frame.hasMore ? state.requests[frame.id] : state.requests.removeValue(forKey: frame.id)
                }
                request?.frames.add(frame)
                if !frame.hasMore { request?.frames.finish() }
            } catch { return self.didEnd(.failed(error)) }
        }
    }

    func didEnd(_ end: WebSocketClient.End) {
        switch end {
        case .refused(let status, _): self.end(.refused(status: status), failing: .broken(ChannelError.eof))
        case .closed: self.end(.dropped, failing: .broken(ChannelError.eof))
        case .failed(let error): self.end(.dropped, failing: .broken(error))
        case .silent: self.end(.unreachable(.silent(NodeAPI.silenceDefault)), failing: .silent(NodeAPI.silenceDefault))
        }
    }

    // MARK: Private

    private func attach(_ channel: any Channel) {
        let hasEnded = self.state.withLock { state in
            (state.channel, state.writer) = (channel, FrameWriter(channel))
            return state.hasEnded
        }
        if hasEnded { return channel.close(promise: nil) }
        let timer = channel.eventLoop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { _ in
            self.expireRequests()
        }
        channel.closeFuture.whenComplete { _ in timer.cancel() }
    }

    private func expireRequests() {
        let now = ContinuousClock.now
        for request in self.state.withLock({ $0.requests.values.filter { $0.limit?.deadline ?? now < now } }) {
            request.frames.finish(throwing: NodeFailure.silent(request.limit?.timeout ?? .zero))
        }
    }

    private func write(_ frame: [UInt8]) { try? self.state.withLock { $0.writer }?.send(encoded: frame) }

    private func cancel(_ id: Int) {
        if self.state.withLock({ $0.requests.removeValue(forKey: id) }) != nil { self.write(RequestFrame.cancel(id)) }
    }

    /// - Parameter opening: the result for a connection that has not opened yet.
    private func end(_ opening: Opening, failing failure: NodeFailure) {
        let (channel, requests) = self.state.withLock { state in
            (state.opening, state.hasEnded, state.writer) = (state.opening ?? opening, true, nil)
            return (state.channel.take(), exchange(&state.requests, with: [:]))
        }
        self.didSettle.fire()
        channel?.close(promise: nil)
        for request in requests.values { request.frames.finish(throwing: failure) }
    }
}
