internal import MeshRaft
internal import Synchronization

// Small parts of a node of partitions.

/// Heartbeats know the shards and the shards the heartbeats: one of them is told later.
final class LateHeartbeats: Sendable {
    private let driver = Mutex<HeartbeatDriver?>(nil)
    func connect(_ driver: HeartbeatDriver) { self.driver.withLock { $0 = driver } }
    func submit(_ input: HeartbeatHub.Input) { self.driver.withLock { $0 }?.submit(input) }
}

/// Commands to groups that somebody waits for.
final class CommandResults: Sendable {
    private struct State: Sendable {
        // 0 is nobody's.
        var last: UInt64 = 0
        var waiting: [UInt64: @Sendable (GroupCommandResult) -> Void] = [:]
    }

    private let state = Mutex(State())

    func wait(_ start: (UInt64) -> Void) async -> GroupCommandResult {
        await withCheckedContinuation { continuation in start(self.add { continuation.resume(returning: $0) }) }
    }

    /// Returns the number for a command whose result goes to `done`.
    func add(_ done: @escaping @Sendable (GroupCommandResult) -> Void) -> UInt64 {
        self.state.withLock { state in
            state.last += 1
            state.waiting[state.last] = done
            return state.last
        }
    }

    func done(_ id: UInt64, _ result: GroupCommandResult) {
        self.state.withLock { $0.waiting.removeValue(forKey: id) }?(result)
    }
}

extension RecoveredGroup {
    var group: GroupID {
        switch self {
        case .replica(let recovered): recovered.group
        case .removed(let group, _, _, _), .damaged(let group, _): group
        }
    }
}
