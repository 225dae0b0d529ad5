internal import MeshAPI
internal import MeshCore
internal import MeshRuntime
internal import MeshStorage
internal import Synchronization

/// Watches what a node can run out of: room on the data directory's disk, and memory. When little is left of one no more messages are
/// taken, so that those that wait can still be processed: a write that fails ends the process, and so does the kernel when there
/// is no memory.
final class RoomGuard: Sendable {
    enum Kind: CaseIterable { case disk, memory }

    private struct Room {
        var free: UInt64 = 0
        var reserve: UInt64 = 0
        var isShort = false

        mutating func note(free: UInt64, reserve: UInt64) {
            self.free = free
            self.reserve = reserve
            // A little more than it took to close, or a node at the edge would open and close without end.
            self.isShort = free < (self.isShort ? reserve + reserve / 4 : reserve)
        }
    }

    private struct State {
        var disk = Room()
        var memory = Room()
        /// Less than half of the disk's reserve is left, without what lagging compactions add to it.
        var isHalfSpent = false
        var haltReason: String?

        func room(_ kind: Kind) -> Room {
            switch kind {
            case .disk: self.disk
            case .memory: self.memory
            }
        }
    }

    private let path: String
    private let state = Mutex(State())

    init(path: String) { self.path = path }

    /// Looks again; returns what runs short since the last look, or no longer does.
    ///
    /// - Parameter mergeBytes: what the largest compaction needs. Half of the reserve is for that. If compactions have fallen
    ///   behind and need more, the reserve grows until they have caught up.
    func look(_ memory: HostReading.Room?, mergeBytes: Int) -> [Kind] {
        let disk = DiskRoom(of: self.path)
        return self.state.withLock { state in
            let before = state
            if let disk {
                state.disk.note(free: disk.free, reserve: UInt64(disk.thresholds.reserve(forMergeOf: mergeBytes)))
                state.isHalfSpent = disk.free < disk.thresholds.progress
            }
            if let memory { state.memory.note(free: memory.freeBytes, reserve: memory.reserve) }
            return Kind.allCases.filter { before.room($0).isShort != state.room($0).isShort }
        }
    }

    func free(_ kind: Kind) -> UInt64 { self.state.withLock { $0.room(kind).free } }

    /// The disk is looked at more often as it fills, so that writes of 1 GB/s are noticed in time.
    var lookInterval: Duration { .milliseconds(min(max(self.spare(.disk) >> 20, 50), 1_000)) }

    /// Whether it is time to drop caches and to compact, which comes before any refusal.
    var isDiskLow: Bool { self.state.withLock { $0.disk.free < DiskThresholds(reserve: Int($0.disk.reserve)).caches } }

    /// Whether the last look found no memory to spare, which comes before any refusal.
    var isMemoryLow: Bool { self.state.withLock { $0.memory.free < 2 * $0.memory.reserve } }

    /// Why the whole mesh should refuse new work rather than let this disk fill; nil if it should go on.
    func note(haltReason: String?) { self.state.withLock { $0.haltReason = haltReason } }

    /// That reason, once half of the reserve is gone. No refusal would save a node whose disk has no room at all.
    var haltReason: String? { self.state.withLock { $0.isHalfSpent && $0.disk.free > 1 << 20 ? $0.haltReason : nil } }

    /// What there is too little of.
    var short: [Kind] { self.shortRooms.map(\.kind) }

    private var shortRooms: [(kind: Kind, room: Room)] {
        let state = self.state.withLock { $0 }
        return Kind.allCases.map { ($0, state.room($0)) }.filter(\.1.isShort)
    }

    /// How much is left of it before messages are refused. Negative once they are.
    func spare(_ kind: Kind) -> Int {
        let room = self.state.withLock { $0.room(kind) }
        return Int(clamping: room.free) - Int(clamping: room.reserve)
    }

    var warnings: [Warning] {
        let reach = self.haltReason.map { " by all members, because \($0)" } ?? ""
        let refusals = self.shortRooms.map { kind, room in
            let free = room.free.megabytes
            let reserve = room.reserve.megabytes
            return switch kind {
            case .disk:
                Warning(
                    "the disk of \(self.path) has \(free) left, and \(reserve) are reserved for accepted messages",
                    fix: "new messages are rejected\(reach); free disk space", isGrave: true)
            case .memory:
                Warning(
                    "this node has \(free) of memory left, and \(reserve) are reserved",
                    fix: "new messages are rejected",
                    isGrave: true)
            }
        }
        let memory = self.state.withLock { $0.memory }
        guard !memory.isShort, memory.free < 2 * memory.reserve else { return refusals }
        let text =
            "memory is low: \(memory.free.megabytes) are left, and below \(memory.reserve.megabytes) new work is refused"
        return refusals + [Warning(text, fix: Self.memoryFix)]
    }

    /// Accepted runs may use half of the disk's reserve. The rest is kept for reads, deletes and compaction.
    var refusedDemand: MessageDemand {
        self.state.withLock { $0.memory.isShort || $0.isHalfSpent ? .progress : .newWork }
    }

    private static let memoryFix = "check what else runs on the machine, or add memory"

    /// The error that a sender gets while messages are refused. A reason that applies to all messages comes first.
    var refusal: MeshError? {
        self.shortRooms.last.map { kind, room in
            MeshError(
                .overloaded, "the \(kind) of this node is full: \(room.free.megabytes) are left",
                hint: kind == .disk ? "delete data, or free some space" : Self.memoryFix, retryAfter: .seconds(5))
        }
    }
}

extension HostReading.Room {
    /// The memory that is kept free for what arrives between two checks, and for the turns that finish waiting work.
    var reserve: UInt64 { min(self.totalBytes / 10, 256 << 20) }

    /// What sandboxes may take without making the node warn that its memory is low.
    var spareBytes: Int { Int(clamping: self.freeBytes) - 2 * Int(self.reserve) }
}

extension UInt64 {
    /// As people read it.
    var megabytes: String { self >= 10 << 30 ? "\(self >> 30) GiB" : "\(self >> 20) MiB" }
}
