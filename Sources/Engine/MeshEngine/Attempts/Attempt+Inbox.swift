internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import Synchronization

extension Attempt {
    /// Wakes the supervisor and the waiting branches.
    final class Inbox: Sendable {
        let signal: Signal
        /// The parent's attempt and its step, if that may continue as soon as this run has completed.
        let caller = Mutex<(inbox: Inbox, step: String)?>(nil)
        private let isOutdated = Atomic(false)
        private let ends = Mutex<[String: StepEnd]>([:])
        /// By the keys of their steps. With one signal for all, the end of each child would wake every other branch.
        private let waiters = Mutex<[String: [AsyncStream<Void>.Continuation]]>([:])

        init(period: Duration) { self.signal = Signal(period: period) }

        /// The run actor knows something that the attempt has not read.
        func invalidate() {
            self.isOutdated.store(true, ordering: .releasing)
            self.signal.fire()
        }

        /// A notice of the run actor, which may bring the end of a wait.
        func receive(_ lines: [[UInt8]]) {
            guard let end = lines.first.flatMap({ try? JSON.decode(StepEnd.self, from: $0) }) else {
                return self.invalidate()
            }
            self.add(end)
        }

        func add(_ end: StepEnd) {
            self.ends.withLock { $0[end.key] = end }
            self.wake(end.key)
            self.signal.fire()
        }

        func wake(_ key: String) {
            for waiter in self.waiters.withLock({ $0.removeValue(forKey: key) }) ?? [] { waiter.finish() }
        }

        /// Calls `read` now and after each `wake` of the key, until it has a value.
        func value<Value>(for key: String, _ read: () -> Value?) async throws -> Value {
            defer { self.wake(key) }
            while true {
                let (woken, waiter) = AsyncStream.makeStream(of: Void.self)
                self.waiters.withLock { $0[key, default: []].append(waiter) }
                if let value = read() { return value }
                for await _ in woken {}
                try Task.checkCancellation()
            }
        }

        func end(of key: String) -> StepEnd? { self.ends.withLock { $0[key] } }

        /// The attempt's history has it now.
        func removeEnd(of key: String) { self.ends.withLock { $0[key] = nil } }

        func takeIsOutdated() -> Bool { self.isOutdated.exchange(false, ordering: .acquiringAndReleasing) }
    }
}
