internal import MeshAPI
internal import MeshStore
internal import Synchronization

/// Directories of a `TreeCache` that are filled once, and that the sandboxes of all sessions then read.
final class SharedTrees<Value: Sendable>: Sendable {
    /// Keeps one of them until it is released, so that none is removed while it is mounted.
    final class Claim: Sendable {
        private let tree: Tree

        fileprivate init(_ tree: Tree) {
            self.tree = tree
            tree.state.withLock { $0.claims += 1 }
        }

        deinit {
            self.tree.state.withLock { state in
                state.claims -= 1
                state.used = .now
            }
        }

        /// That of its directory.
        var name: String { self.tree.name }

        /// Nil until it has been filled.
        var outcome: Result<Value, any Error>? { self.tree.state.withLock { $0.outcome } }

        /// Nil after the timeout or a cancellation.
        func wait(upTo timeout: Duration) async -> Result<Value, any Error>? {
            let deadline = ContinuousClock.now + timeout
            while self.outcome == nil, .now < deadline, (try? await Task.sleep(for: .milliseconds(10))) != nil {}
            return self.outcome
        }
    }

    fileprivate final class Tree: Sendable {
        struct State {
            var outcome: Result<Value, any Error>?
            var bytes = 0
            var claims = 0
            var used = ContinuousClock.now
        }

        let name = randomID()
        let state = Mutex(State())
    }

    /// One that nobody has claimed.
    struct Idle {
        var key: String
        var value: Value
        var bytes: Int
        var used: ContinuousClock.Instant
    }

    private let trees = Mutex<[String: Tree]>([:])

    var names: [String] { self.trees.withLock { $0.values.map(\.name) } }

    /// What all of them take on the disk.
    var bytes: Int { self.trees.withLock { $0 }.values.reduce(0) { $0 + $1.state.withLock { $0.bytes } } }

    /// The one that was used last is at the end.
    var idle: [Idle] {
        self.trees.withLock { $0 }.compactMap { key, tree in
            tree.state.withLock { state -> Idle? in
                guard state.claims == 0, case .success(let value) = state.outcome else { return nil }
                return Idle(key: key, value: value, bytes: state.bytes, used: state.used)
            }
        }.sorted { $0.used < $1.used }
    }

    func isFilled(_ key: String) -> Bool {
        self.trees.withLock { $0[key] }?.state.withLock { $0.outcome != nil } == true
    }

    /// If there is none with this key, `fill` gets the name of a new directory. It goes on when its callers are canceled.
    func claim(_ key: String, fill: @escaping @Sendable (String) async throws -> (value: Value, bytes: Int)) -> Claim {
        self.trees.withLock { trees in
            if let known = trees[key] { return Claim(known) }
            let tree = Tree()
            trees[key] = tree
            Task.detached {
                do {
                    let (value, bytes) = try await fill(tree.name)
                    tree.state.withLock { ($0.outcome, $0.bytes) = (.success(value), bytes) }
                } catch {
                    self.trees.withLock { $0[key] = nil }
                    tree.state.withLock { $0.outcome = .failure(error) }
                }
            }
            return Claim(tree)
        }
    }

    /// It stays if it has been claimed meanwhile.
    func drop(_ key: String) {
        // The value may be large, and is freed outside the lock.
        _ = self.trees.withLock { trees in
            trees[key]?.state.withLock { $0.claims == 0 && $0.outcome != nil } == true
                ? trees.removeValue(forKey: key) : nil
        }
    }

    /// Drops those that have been idle too long, and the oldest of those that take too much room.
    func trim(to limit: (bytes: Int, time: Duration)) {
        var bytes = 0
        for idle in self.idle.reversed() {
            bytes += idle.bytes
            if bytes > limit.bytes || .now - idle.used > limit.time { self.drop(idle.key) }
        }
    }

    /// Drops the oldest of those that are idle, if they are too many or have too many entries.
    func trim(to limit: (count: Int, entries: Int), counting entriesOf: (Value) -> Int) {
        var entries = 0
        for (index, idle) in self.idle.reversed().enumerated() {
            entries += entriesOf(idle.value)
            if index >= limit.count || entries > limit.entries { self.drop(idle.key) }
        }
    }
}
