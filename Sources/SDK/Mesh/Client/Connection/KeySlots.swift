internal import FoundationEssentials
internal import Synchronization

/// The idempotency keys of a client's calls and sends. A node keeps only the latest key of each slot.
///
/// A slot that all actors share gets a record in each of the 256 partitions, and one that is reserved for an actor gets
/// one record. An actor may never be called again, so the number of shared slots limits that of the reserved ones.
final class KeySlots: Sendable {
    struct Slot {
        fileprivate let client: String
        fileprivate let index: Int
        /// The actor that it is reserved for.
        fileprivate let actor: String?
        fileprivate var number = 1

        var key: String { "~\(self.client).\(self.index).\(self.number)" }
    }

    private struct State {
        var client = ""
        var count = 0
        var reservedCount = 0
        /// By the actor that they are reserved for. The shared ones are under nil.
        var free: [String?: [Slot]] = [:]
        var usedAt = 0.0

        var canReserve: Bool {
            let sharedCount = self.count - self.reservedCount
            return self.reservedCount < min(KeySlots.reservedPerShared * sharedCount, KeySlots.reservedMax)
        }

        mutating func create(for actor: String?) -> Slot {
            if self.count == 0 { self.client = UUID().uuidString.lowercased().filter { $0 != "-" } }
            if actor != nil { self.reservedCount += 1 }
            self.count += 1
            return Slot(client: self.client, index: self.count - 1, actor: actor)
        }
    }

    private static let slotsMax = 65_536
    private static let reservedMax = 16_384
    private static let reservedPerShared = 64
    private static let pauseSeconds = 60.0

    private let state = Mutex(State())

    /// - Parameter now: the wall clock's time in seconds.
    func take(for actor: String?, at now: Double = Date.now.timeIntervalSince1970) -> Slot {
        self.state.withLock { state in
            // The clones of a virtual machine's snapshot begin with a jump of the clock, and must not share their keys.
            if abs(now - state.usedAt) > Self.pauseSeconds || state.count == Self.slotsMax { state = State() }
            state.usedAt = now
            if let slot = state.free[actor]?.popLast() { return slot }
            if actor != nil, state.canReserve { return state.create(for: actor) }
            return state.free[nil]?.popLast() ?? state.create(for: nil)
        }
    }

    /// Only for a slot whose call has had a definite answer. The caller of any other may repeat it under its key.
    func giveBack(_ slot: Slot) {
        var next = slot
        next.number += 1
        self.state.withLock { if $0.client == next.client { $0.free[next.actor, default: []].append(next) } }
    }
}
