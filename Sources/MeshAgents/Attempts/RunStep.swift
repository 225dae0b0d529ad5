public import MeshAPI
internal import Synchronization

/// What the body of a step can do besides returning its result.
public final class RunStep: Sendable {
    public let key: String
    /// The same in every execution of this step. Pass it on, so that others can recognize a repeat.
    public let idempotencyKey: String
    let live: LiveStep
    /// What the step has written below `/state`.
    let files = Mutex<[String: FileWrite]?>(nil)
    private let counted = Mutex<Usage?>(nil)
    /// Makes sure that readers know of the step.
    private let announce: @Sendable () -> Void

    /// `run` must differ between two runs that had the same id, one after the other.
    init(key: String, run: String, live: LiveStep, announce: @escaping @Sendable () -> Void = {}) {
        self.announce = announce
        self.key = key
        self.idempotencyKey = digest(run, key)
        self.live = live
    }

    var usage: Usage? { self.counted.withLock { $0 } }

    /// Streams text to readers at once. All of it is recorded when the step ends.
    public func chunk(_ text: String) {
        self.announce()
        self.live.add(text: text)
    }
    /// Withdraws the chunks so far.
    public func reset() { self.live.withdraw() }
    /// Streams a value to readers. It is not recorded.
    public func progress(_ value: JSONValue) {
        self.announce()
        self.live.add(progress: value)
    }
    public func count(_ usage: Usage) { self.counted.withLock { $0 = ($0 ?? Usage()) + usage } }
}
