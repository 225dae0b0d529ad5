internal import DequeModule
internal import Synchronization

/// A semaphore whose waiters are grouped by a key. The groups take turns, so a long line does not delay a short one.
package final class Permits: Sendable {
    /// Counts until `release` is called or the object is released.
    package final class Permit: Sendable {
        private let permits: Permits
        private let isHeld = Atomic(true)

        fileprivate init(_ permits: Permits) { self.permits = permits }
        deinit { self.release() }

        package func release() { if self.isHeld.exchange(false, ordering: .relaxed) { self.permits.giveBack() } }
    }

    private struct Waiter {
        var number: Int
        var since: ContinuousClock.Instant
        var signal: Signal
    }

    private struct State {
        var used = 0
        var lines: [String: Deque<Waiter>] = [:]
        /// The keys of `lines`.
        var turns: Deque<String> = []
        /// Waiters that have a permit, and have not woken yet.
        var granted: Set<Int> = []
        var lastNumber = 0
    }

    private static let lineMax = 4_096

    private let capacity: Int
    private let state = Mutex(State())

    package init(_ capacity: Int) { self.capacity = capacity }

    /// Nil if none is free.
    package func take() -> Permit? {
        let isFree = self.state.withLock { state in
            guard state.used < self.capacity else { return false }
            state.used += 1
            return true
        }
        return isFree ? Permit(self) : nil
    }

    package func length(ofLine key: String) -> Int { self.state.withLock { $0.lines[key]?.count ?? 0 } }

    /// For work that must not wait. Others wait for it.
    package func force() -> Permit {
        self.state.withLock { $0.used += 1 }
        return Permit(self)
    }

    /// Nil after `timeout`, and at once if the line is full or its first waiter has used up half of that time.
    package func wait(in key: String, timeout: Duration) async -> Permit? {
        let signal = Signal(period: min(timeout, .seconds(1)))
        let since = ContinuousClock.now
        let number = self.state.withLock { state -> Int? in
            let length = state.lines[key]?.count ?? 0
            guard length < Self.lineMax, since - (state.lines[key]?.first?.since ?? since) <= timeout / 2 else {
                return nil
            }
            state.lastNumber += 1
            if state.used < self.capacity {
                state.used += 1
                state.granted.insert(state.lastNumber)
                signal.fire()
            } else {
                if length == 0 { state.turns.append(key) }
                state.lines[key, default: []].append(Waiter(number: state.lastNumber, since: since, signal: signal))
            }
            return state.lastNumber
        }
        guard let number else { return nil }
        while signal.version == 0, .now - since < timeout, (try? await signal.wait(after: 0)) != nil {}
        let isGranted = self.state.withLock { state in
            guard let index = state.granted.remove(number) == nil ? Self.place(of: number, key, state) : nil else {
                return true
            }
            state.lines[key]?.remove(at: index)
            if state.lines[key]?.isEmpty == true {
                state.lines[key] = nil
                state.turns.removeAll { $0 == key }
            }
            return false
        }
        return isGranted ? Permit(self) : nil
    }

    private static func place(of number: Int, _ key: String, _ state: State) -> Int? {
        state.lines[key]?.firstIndex { $0.number == number }
    }

    private func giveBack() {
        let next = self.state.withLock { state -> Signal? in
            guard state.used <= self.capacity, let key = state.turns.popFirst(),
                let waiter = state.lines[key]?.popFirst()
            else {
                state.used -= 1
                return nil
            }
            if state.lines[key]?.isEmpty == true { state.lines[key] = nil } else { state.turns.append(key) }
            state.granted.insert(waiter.number)
            return waiter.signal
        }
        next?.fire()
    }
}
