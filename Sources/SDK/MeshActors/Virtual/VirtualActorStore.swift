internal import Synchronization

/// Where a ``VirtualActorRegistry`` keeps states, as JSON. Calls for one path never overlap.
public protocol VirtualActorStore: Sendable {
    /// Returns the state of a path, or nil if it has none.
    func load(_ path: String) async throws -> [UInt8]?
    /// Replaces the state of a path, or deletes it if `state` is nil. If this throws, the turn fails.
    func save(_ state: [UInt8]?, at path: String) async throws
    /// Returns all paths that have a state.
    func paths() async throws -> [String]
}

/// A store whose states last as long as the object.
public final class InMemoryActorStore: VirtualActorStore {
    private let states = Mutex<[String: [UInt8]]>([:])

    /// Creates an empty store.
    public init() {}
    /// Returns the state of a path.
    public func load(_ path: String) -> [UInt8]? { self.states.withLock { $0[path] } }
    /// Replaces or deletes the state of a path.
    public func save(_ state: [UInt8]?, at path: String) { self.states.withLock { $0[path] = state } }
    /// Returns all paths that have a state.
    public func paths() -> [String] { self.states.withLock { Array($0.keys) } }
}
