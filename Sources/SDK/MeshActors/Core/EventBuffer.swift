internal import DequeModule
internal import Synchronization

/// The bounded queue between an actor and the reader of its `ReplyStream`.
final class EventBuffer: Sendable {
    enum Item {
        case event(any Sendable)
        case reply(any Sendable)
    }

    private struct State {
        var events: Deque<any Sendable> = []
        var end: Result<any Sendable, any Error>?
        var isFinished = false
        /// The reader while the queue is empty, or the writers while it is full.
        var waiting: [Promise] = []

        mutating func wait() -> Promise {
            let promise = Promise()
            self.waiting.append(promise)
            return promise
        }

        mutating func wake() {
            while let promise = self.waiting.popLast() { promise.resolve() }
        }
    }

    private static let capacity = 256

    let path: String
    private let timeout: Duration
    private let state = Mutex(State())

    init(path: String, timeout: Duration) {
        self.path = path
        self.timeout = timeout
    }

    func emit(_ event: any Sendable) async -> Bool {
        while true {
            let (isAccepted, room): (Bool, Promise?) = self.state.withLock { state in
                guard !state.isFinished else { return (false, nil) }
                guard state.events.count < Self.capacity else { return (false, state.wait()) }
                state.events.append(event)
                state.wake()
                return (true, nil)
            }
            guard let room else { return isAccepted }
            do {
                _ = try await room.value(timeout: self.timeout, path: self.path)
            } catch {
                let late = ActorError(.timeout, path: self.path, "the stream was not read for \(self.timeout)")
                self.finish(.failure(error is CancellationError ? error : late))
            }
        }
    }

    func finish(_ result: Result<any Sendable, any Error>) {
        self.state.withLock { state in
            guard !state.isFinished else { return }
            state.end = result
            state.isFinished = true
            state.wake()
        }
    }

    func close() {
        self.state.withLock { state in
            state.events = []
            state.end = nil
            state.isFinished = true
            state.wake()
        }
    }

    func next() async throws -> Item? {
        do {
            while true {
                try Task.checkCancellation()
                let (item, arrival): (Item?, Promise?) = try self.state.withLock { state in
                    if let event = state.events.popFirst() {
                        state.wake()
                        return (.event(event), nil)
                    }
                    guard state.isFinished else { return (nil, state.wait()) }
                    return (try state.end.take().map { .reply(try $0.get()) }, nil)
                }
                guard let arrival else { return item }
                _ = try await arrival.value(timeout: self.timeout, path: self.path)
            }
        } catch {
            self.close()
            throw error
        }
    }
}
