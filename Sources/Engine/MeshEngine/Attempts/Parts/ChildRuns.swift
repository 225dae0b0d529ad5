internal import MeshAPI

/// The runs that an attempt starts as its steps.
struct ChildRuns {
    /// The ids of those that it has started, by their steps' keys.
    private(set) var ids: [String: String] = [:]
    /// The keys of those whose answers ended at a token limit.
    private(set) var truncated: Set<String> = []
    /// They are left out of the run's events.
    private(set) var areHidden = false
    /// The subscriptions to the ends of those that execute on other nodes, by their steps' keys.
    private var completions: [String: RunService.Subscription] = [:]
    /// Ends once the latest child's step was sent. Nil until a child has waited for a slot on another node.
    private var lastSent: AsyncStream<Void>?
    private var queued = 0
    /// The notes of the outputs that are on their way to the worker, by their steps' keys.
    private var notes: [String: JSONValue] = [:]

    /// Whether a child waits for its turn to start.
    var hasQueue: Bool { self.queued > 0 }
    var sendsInOrder: Bool { self.lastSent != nil }

    /// False if the attempt has started a child at this key before.
    @discardableResult
    mutating func add(_ id: String, at key: String) -> Bool { self.ids.updateValue(id, forKey: key) == nil }

    /// Returns what the child must wait for. The next child waits until `isSent` has ended.
    mutating func takePlace(announcing isSent: AsyncStream<Void>) -> AsyncStream<Void>? {
        exchange(&self.lastSent, with: isSent)
    }

    /// Like `takePlace`, for a child that also waits for its turn. `leaveQueue` must follow.
    mutating func enterQueue(announcing isSent: AsyncStream<Void>) -> AsyncStream<Void>? {
        self.queued += 1
        return self.takePlace(announcing: isSent)
    }

    mutating func leaveQueue() { self.queued -= 1 }

    mutating func watch(_ key: String, with subscription: RunService.Subscription) {
        self.completions[key] = subscription
    }
    mutating func endWatch(of key: String) { self.completions[key] = nil }
    mutating func noteTruncation(at key: String) { self.truncated.insert(key) }
    mutating func keep(_ note: JSONValue, at key: String) { self.notes[key] = note }
    mutating func takeNote(at key: String) -> JSONValue? { self.notes.removeValue(forKey: key) }
    mutating func hide() { self.areHidden = true }
}
