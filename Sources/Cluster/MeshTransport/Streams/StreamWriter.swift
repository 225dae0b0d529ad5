internal import Glibc
internal import MeshCore
internal import Metrics
internal import NIOCore
internal import Synchronization

/// The writing half of a secured connection, for any thread.
///
/// Who has something to send writes it to the socket itself, and wakes no event loop for it, which on a busy machine would have
/// to wait for a processor first. What the socket does not take the event loop writes, and until that is done nothing else is
/// sent.
final class StreamWriter: Sendable {
    enum Progress {
        /// Nothing waits any more, or the event loop goes on by itself.
        case done
        /// The event loop has to be told.
        case unfinished
    }

    /// So much is encrypted at once, or a record more: control waits behind it, and behind what the socket has.
    private static let burstBytes = 64 << 10
    /// Who sends again so soon leaves it to the event loop, which sends in one go what several have to say.
    private static let quiet = Duration.microseconds(100)

    private final class State {
        var cipher: RecordCipher
        var control = FrameSplitter()
        var bulk = FrameSplitter()
        let compressor = LZ4()
        /// A duplicate: the event loop may close its own while another thread writes, and then that number is another file's.
        /// Negative where all is left to the event loop.
        var descriptor: Int32
        /// Encrypted, and not taken by the socket.
        var unsent = ByteBuffer()
        /// The socket was full: the event loop has more to write, or is about to.
        var isBehind = false
        var isLoopWriting = false
        var isClosed = false
        var lastSent: Instant
        var lastUsed: Instant

        init(_ cipher: CipherState, descriptor: Int32, at now: Instant) {
            self.cipher = RecordCipher(cipher, at: now)
            self.descriptor = descriptor
            self.lastSent = now
            self.lastUsed = now
        }
    }

    private let state: Mutex<State>
    private let counters: StreamCounters

    /// Everything written to `socket` before has left it.
    init(_ cipher: CipherState, socket: Int32?, counters: StreamCounters) {
        let descriptor = socket.map { fcntl($0, F_DUPFD_CLOEXEC, 0) } ?? -1
        self.state = Mutex(State(cipher, descriptor: descriptor, at: .now()))
        self.counters = counters
    }

    deinit { self.close() }

    /// The connection ends when the event loop has closed its descriptor, too.
    func close() {
        self.state.withLock { state in
            state.isClosed = true
            if state.descriptor >= 0 { _ = Glibc.close(state.descriptor) }
            state.descriptor = -1
        }
    }

    var lastSent: Instant { self.state.withLock { $0.lastSent } }
    /// When frames, not mere keepalives, were sent.
    var lastUsed: Instant { self.state.withLock { $0.lastUsed } }

    /// Sends what waits for `node`, unless another thread is at it or somebody was just now.
    func writeNow(from outboxes: Outboxes, for node: NodeID) -> Progress {
        let now = Instant.now()
        let progress = self.state.withLockIfAvailable { state in
            now - state.lastUsed < Self.quiet ? .unfinished : self.write(from: outboxes, for: node, at: now, state)
        }
        return progress ?? .unfinished
    }

    /// Sends some of what waits for `node`, control first.
    func write(from outboxes: Outboxes, for node: NodeID) -> Progress {
        self.state.withLock { self.write(from: outboxes, for: node, at: .now(), $0) }
    }

    private func write(from outboxes: Outboxes, for node: NodeID, at now: Instant, _ state: State) -> Progress {
        guard !state.isClosed else { return .unfinished }
        guard !state.isBehind else { return .done }
        outboxes.beginTaking(for: node)
        while state.unsent.readableBytes < Self.burstBytes, self.encrypt(from: outboxes, for: node, at: now, state) {}
        let count = state.unsent.readableBytes
        guard count > 0 else { return .done }
        state.lastUsed = now
        self.transmit(at: now, state)
        return count < Self.burstBytes && !state.isBehind ? .done : .unfinished
    }

    /// Appends a record of frames, if there are any.
    private func encrypt(from outboxes: Outboxes, for node: NodeID, at now: Instant, _ state: State) -> Bool {
        if !state.control.isEmpty, let heartbeat = outboxes.takeHeartbeat(for: node) {
            self.encrypt(passing: heartbeat, at: now, state)
            return true
        }
        let isControl = !state.control.isEmpty || outboxes.hasFrames(.control, for: node)
        guard isControl || !state.bulk.isEmpty || outboxes.hasFrames(.bulk, for: node) else { return false }
        state.cipher.append(isControl ? .control : .bulk, to: &state.unsent, at: now) { out in
            if isControl {
                state.control.fill(&out, limit: RecordCipher.contentBytesMax, with: state.compressor) {
                    outboxes.take(.control, for: node)
                }
            } else {
                state.bulk.fill(&out, limit: RecordCipher.contentBytesMax, with: state.compressor) {
                    outboxes.take(.bulk, for: node)
                }
            }
        }
        return true
    }

    /// On a slow link, the rest of a large log entry takes longer than the peer waits before it starts elections.
    private func encrypt(passing heartbeat: PeerFrame, at now: Instant, _ state: State) {
        var splitter = FrameSplitter()
        var next: PeerFrame? = heartbeat
        repeat {
            state.cipher.append(.heartbeats, to: &state.unsent, at: now) { out in
                splitter.fill(&out, limit: RecordCipher.contentBytesMax, with: state.compressor) { next.take() }
            }
        } while !splitter.isEmpty
    }

    /// Sends a record without frames. For the event loop, which then writes what is left of it.
    func write(_ kind: RecordKind, content: (inout ByteBuffer) -> Void) {
        let now = Instant.now()
        self.state.withLock { state in
            guard !state.isClosed else { return }
            state.cipher.append(kind, to: &state.unsent, at: now, content: content)
            if !state.isBehind { self.transmit(at: now, state) }
            // Whoever hears it hears nothing more; frames wait for the next stream.
            if kind == .goodbye { state.isClosed = true }
        }
    }

    private func transmit(at now: Instant, _ state: State) {
        state.lastSent = now
        var sent = 0
        if state.descriptor >= 0 {
            sent = unsafe state.unsent.withUnsafeReadableBytes { bytes in
                unsafe send(state.descriptor, bytes.baseAddress, bytes.count, Int32(MSG_DONTWAIT) | Int32(MSG_NOSIGNAL))
            }
        }
        // An error is found again by the event loop, which knows what to do.
        state.unsent.moveReaderIndex(forwardBy: max(0, sent))
        self.counters.sent.increment(by: max(0, sent))
        state.isBehind = state.unsent.readableBytes > 0
        if !state.isBehind { state.unsent.clear() }
    }

    // MARK: The event loop

    /// What the event loop has to write now. When that is done it calls `caughtUp`.
    func takeUnsent() -> ByteBuffer? {
        self.state.withLock { state in
            guard state.unsent.readableBytes > 0, !state.isLoopWriting else { return nil }
            state.isLoopWriting = true
            self.counters.sent.increment(by: state.unsent.readableBytes)
            defer { state.unsent = ByteBuffer() }
            return state.unsent
        }
    }

    func caughtUp() {
        self.state.withLock { state in
            state.isLoopWriting = false
            state.isBehind = state.unsent.readableBytes > 0
        }
    }
}
