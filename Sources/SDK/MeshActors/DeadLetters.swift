internal import DequeModule
internal import Synchronization

/// A message that was told to an actor, and that the actor never received.
public struct DeadLetter: Sendable {
    /// The message.
    public let message: any Sendable
    /// The path of the actor that should have received it.
    public let recipient: String
    /// The path of the actor that sent it, if an actor did.
    public let sender: String?
    /// Why it was not delivered.
    public let reason: ActorError.Code
}

/// The latest dead letters of a system.
public final class DeadLetters: Sendable {
    private struct State {
        var letters: Deque<DeadLetter> = []
        var listeners: [Int: AsyncStream<DeadLetter>.Continuation] = [:]
        var lastListener = 0
        var isFinished = false
    }

    private let state = Mutex(State())
    private let limit: Int

    init(limit: Int) { self.limit = max(limit, 0) }

    /// The letters that are kept, oldest first.
    public var recent: [DeadLetter] { self.state.withLock { Array($0.letters) } }

    /// Returns the letters from now until the system shuts down. A reader that falls behind loses the oldest.
    public func stream() -> AsyncStream<DeadLetter> {
        let (stream, listener) = AsyncStream<DeadLetter>.makeStream(bufferingPolicy: .bufferingNewest(self.limit))
        let id: Int? = self.state.withLock { state in
            guard !state.isFinished else { return nil }
            state.lastListener += 1
            state.listeners[state.lastListener] = listener
            return state.lastListener
        }
        if let id {
            listener.onTermination = { [weak self] _ in self?.state.withLock { $0.listeners[id] = nil } }
        } else {
            listener.finish()
        }
        return stream
    }

    func record(_ letter: DeadLetter) {
        let listeners = self.state.withLock { state in
            state.letters.append(letter)
            if state.letters.count > self.limit { state.letters.removeFirst() }
            return state.listeners
        }
        for listener in listeners.values { listener.yield(letter) }
    }

    func finish() {
        let listeners = self.state.withLock { state in
            state.isFinished = true
            return state.listeners
        }
        for listener in listeners.values { listener.finish() }
    }
}
