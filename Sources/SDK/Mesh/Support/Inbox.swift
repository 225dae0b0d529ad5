internal import MeshAPI
internal import Synchronization

/// A queue with one reader, whose writers never wait. If it overflows, the reader gets `too_slow`.
final class Inbox<Element: Sendable>: Sendable {
    /// Takes elements one by one, and locks the queue only once for each batch.
    struct Reader {
        private let inbox: Inbox
        private var batch = [Element]().makeIterator()

        init(_ inbox: Inbox) { self.inbox = inbox }

        mutating func next() async throws -> Element? {
            if let element = self.batch.next() { return element }
            self.batch = try await self.inbox.take().makeIterator()
            return self.batch.next()
        }
    }

    private struct State {
        var elements: [Element] = []
        var end: Result<Void, any Error>?
        var waiter: CheckedContinuation<Bool, Never>?
    }

    private static var countMax: Int { 1_000_000 }

    private let state = Mutex(State())

    var count: Int { self.state.withLock { $0.elements.count } }

    func add(_ element: Element) {
        self.state.withLock { state -> CheckedContinuation<Bool, Never>? in
            guard state.end == nil else { return nil }
            if state.elements.count < Self.countMax {
                state.elements.append(element)
            } else {
                state.end = .failure(AgentError(.tooSlow, "the reader is more than \(Self.countMax) events behind"))
            }
            return state.waiter.take()
        }?.resume(returning: true)
    }

    /// Takes no more elements. Only the first call has an effect.
    func finish(throwing error: (any Error)? = nil) {
        self.state.withLock { state in
            state.end = state.end ?? error.map { .failure($0) } ?? .success(())
            return state.waiter.take()
        }?.resume(returning: true)
    }

    /// Waits for elements, and takes all. After the last one it returns none, or throws the queue's error.
    func take() async throws -> [Element] {
        while true {
            try Task.checkCancellation()
            let (elements, end) = self.state.withLock { (exchange(&$0.elements, with: []), $0.end) }
            if !elements.isEmpty { return elements }
            if let end { return try end.map { [] }.get() }
            guard await self.wait() else {
                throw AgentError(.conflict, "another task is reading this stream", hint: "read it in one task")
            }
        }
    }

    /// False if another task is waiting.
    private func wait() async -> Bool {
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let result = self.state.withLock { state -> Bool? in
                    guard state.elements.isEmpty, state.end == nil, !Task.isCancelled else { return true }
                    guard state.waiter == nil else { return false }
                    state.waiter = continuation
                    return nil
                }
                if let result { continuation.resume(returning: result) }
            }
        } onCancel: {
            self.state.withLock { $0.waiter.take() }?.resume(returning: true)
        }
    }
}
