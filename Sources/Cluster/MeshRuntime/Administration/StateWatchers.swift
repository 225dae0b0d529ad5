internal import MeshAPI
internal import MeshCore
internal import Synchronization

/// The requests that wait on this node for a turn of an actor.
final class StateWatchers: Sendable {
    private let entries = Mutex<[ActorPath: (signal: Signal, count: Int)]>([:])

    func add(_ path: ActorPath) -> Signal {
        self.entries.withLock { entries in
            let (signal, count) = entries[path] ?? (Signal(period: .seconds(1)), 0)
            entries[path] = (signal, count + 1)
            return signal
        }
    }

    /// Returns whether it was the last one.
    func remove(_ path: ActorPath) -> Bool {
        self.entries.withLock { entries in
            entries[path]?.count -= 1
            guard entries[path]?.count == 0 else { return false }
            entries[path] = nil
            return true
        }
    }

    func fire(_ path: ActorPath) { self.entries.withLock { $0[path]?.signal }?.fire() }
}
