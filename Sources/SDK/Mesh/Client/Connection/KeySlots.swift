internal import FoundationEssentials
internal import Synchronization

/// The idempotency keys of a client's calls and sends. A node keeps only the latest key of each slot.
final class KeySlots: Sendable {
    struct Slot {
        fileprivate let client: String
        fileprivate let index: Int
        fileprivate var number = 1

        var key: String { "~\(self.client).\(self.index).\(self.number)" }
    }

    private struct State {
        var client = ""
        var unused = 0..<0
        var free: [Slot] = []
        var usedAt = 0.0
    }

    private static let pauseSeconds = 60.0

    private let state = Mutex(State())

    /// - Parameter now: the wall clock's time in seconds.
    func take(at now: Double = Date.now.timeIntervalSince1970) -> Slot {
        self.state.withLock { state in
            // The clones of a virtual machine's snapshot begin with a jump of the clock, and must not share their keys.
            if abs(now - state.usedAt) > Self.pauseSeconds { state = State() }
            state.usedAt = now
            if let slot = state.free.popLast() { return slot }
            if state.unused.isEmpty {
                state.client = UUID().uuidString.lowercased().filter { $0 != "-" }
                state.unused = 0..<65_536
            }
            return Slot(client: state.client, index: state.unused.removeFirst())
        }
    }

    /// Only for a slot whose call has had a definite answer. The caller of any other may repeat it under its key.
    func giveBack(_ slot: Slot) {
        var next = slot
        next.number += 1
        self.state.withLock { if $0.client == next.client { $0.free.append(next) } }
    }
}
