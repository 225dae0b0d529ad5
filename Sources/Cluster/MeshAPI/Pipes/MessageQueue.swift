internal import DequeModule
public import MeshCore
internal import Synchronization

/// A bounded queue of byte strings between tasks.
public final class MessageQueue: Sendable {
    private struct State {
        var messages = Deque<[UInt8]>()
        var bytes = 0
        var end: Result<Void, MeshError>?
        var wake: (@Sendable () -> Void)?
    }

    /// Counted for each message, so that empty ones fill the queue too.
    private static let overhead = 32

    private let bytesMax: Int
    private let state = Mutex(State())
    private let hasMessages = Signal(period: .seconds(30))
    private let hasRoom = Signal(period: .seconds(30))

    /// The queue takes a message of any size while it holds less than `bytesMax`.
    public init(bytesMax: Int = 1 << 20) { self.bytesMax = bytesMax }

    /// Returns false if the queue is full, and throws if it has ended.
    public func offer(_ message: [UInt8]) throws(MeshError) -> Bool { try self.append(message, below: self.bytesMax) }

    /// For a producer that has seen room, which others may have used since. Does nothing if the queue has ended.
    package func append(_ message: [UInt8]) { _ = try? self.append(message, below: .max) }

    private func append(_ message: [UInt8], below bytesMax: Int) throws(MeshError) -> Bool {
        var wake: (@Sendable () -> Void)?
        let isTaken = try self.state.withLock { state throws(MeshError) in
            if let end = state.end {
                try end.get()
                throw MeshError(.unavailable, "the receiver has closed the stream")
            }
            guard state.bytes < bytesMax else { return false }
            if state.messages.isEmpty { wake = state.wake }
            state.messages.append(message)
            state.bytes += message.count + Self.overhead
            return true
        }
        if isTaken { self.hasMessages.fire() }
        wake?()
        return isTaken
    }

    /// False once the queue has ended.
    package var isFull: Bool { self.state.withLock { $0.end == nil && $0.bytes >= self.bytesMax } }

    package func waitForRoom() async throws(CancellationError) {
        while case let version = self.hasRoom.version, self.isFull { try await self.hasRoom.wait(after: version) }
    }

    /// Waits while the queue is full.
    public func send(_ message: [UInt8]) async throws {
        while true {
            let version = self.hasRoom.version
            if try self.offer(message) { return }
            try await self.hasRoom.wait(after: version)
        }
    }

    /// Waits for messages, and takes up to `countMax`. After the last one it returns none, or throws the queue's error.
    public func receive(countMax: Int = .max) async throws -> [[UInt8]] {
        while true {
            let version = self.hasMessages.version
            let (taken, end) = self.state.withLock { state in
                let taken = Array(state.messages.prefix(countMax))
                state.messages.removeFirst(taken.count)
                state.bytes -= taken.reduce(0) { $0 + $1.count + Self.overhead }
                return (taken, state.end)
            }
            if !taken.isEmpty {
                self.hasRoom.fire()
                return taken
            }
            if let end { return try end.map { [] }.get() }
            try await self.hasMessages.wait(after: version)
        }
    }

    /// For a consumer that is not a task. `wake` is called now, when a message finds the queue empty, and at the queue's end.
    /// It runs on the producer's thread, which may hold locks, so it only schedules the calls of `take`.
    package func observe(_ wake: @escaping @Sendable () -> Void) {
        self.state.withLock { if $0.end == nil { $0.wake = wake } }
        wake()
    }

    /// Takes messages until they have `bytesMax`, without waiting. Nil after the last one.
    package func take(bytesMax: Int) -> [[UInt8]]? {
        let taken = self.state.withLock { state -> [[UInt8]]? in
            guard state.end == nil || !state.messages.isEmpty else { return nil }
            var taken: [[UInt8]] = []
            let before = state.bytes
            while before - state.bytes < bytesMax, let message = state.messages.popFirst() {
                state.bytes -= message.count + Self.overhead
                taken.append(message)
            }
            return taken
        }
        if taken?.isEmpty == false { self.hasRoom.fire() }
        return taken
    }

    /// Waits for a message, and leaves it in the queue. Nil if the queue has ended.
    package func peek() async throws(CancellationError) -> [UInt8]? {
        while true {
            let version = self.hasMessages.version
            let (first, hasEnded) = self.state.withLock { ($0.messages.first, $0.end != nil) }
            if first != nil || hasEnded { return first }
            try await self.hasMessages.wait(after: version)
        }
    }

    /// Takes no more messages. Only the first call has an effect.
    public func finish(throwing error: MeshError? = nil) {
        let wake = self.state.withLock { state in
            state.end = state.end ?? error.map { .failure($0) } ?? .success(())
            return state.wake.take()
        }
        self.hasMessages.fire()
        self.hasRoom.fire()
        wake?()
    }
}
