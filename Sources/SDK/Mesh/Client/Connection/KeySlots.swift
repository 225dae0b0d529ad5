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
    }

    private let state = Mutex(State())

    func take() -> Slot {
        self.state.withLock { state in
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
        self.state.withLock { $0.free.append(next) }
    }
}
