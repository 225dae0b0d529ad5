public import MeshAPI
package import Synchronization

/// What the body of a step can do besides returning its result.
public final class RunStep: Sendable {
    /// Names the step within its run.
    public let key: String
    /// The same in every execution of this step. Pass it on, so that others can recognize a repeat.
    public var idempotencyKey: String {
        self.isKeyRead.store(true, ordering: .relaxed)
        return self.unreadKey
    }
    /// The same key, for code that only hands it to the step's real body.
    package let unreadKey: String
    package let output: any StepOutput
    /// What the step has written below `/state`.
    package let files = Mutex<[String: FileWrite]?>(nil)
    /// What a worker's step has changed in its arguments.
    package let changes = Mutex<JSONValue?>(nil)
    private let isKeyRead = Atomic(false)
    private let counted = Mutex<Usage?>(nil)

    package init(key: String, idempotencyKey: String, output: any StepOutput) {
        self.key = key
        self.unreadKey = idempotencyKey
        self.output = output
    }

    /// A retry takes a step that has read its idempotency key for an effect.
    package var hasReadKey: Bool { self.isKeyRead.load(ordering: .relaxed) }
    package var usage: Usage? { self.counted.withLock { $0 } }

    /// Streams text to readers at once. All of it is recorded when the step ends.
    public func chunk(_ text: String) { self.output.chunk(text, key: self.key) }
    /// Withdraws the chunks so far.
    public func reset() { self.output.reset(key: self.key) }
    /// Streams a value to readers. It is not recorded.
    @_disfavoredOverload
    package func progress(_ value: JSONValue) { self.output.progress(value, key: self.key) }
    /// Adds tokens and cost to the step's usage.
    public func count(_ usage: Usage) { self.counted.withLock { $0 = ($0 ?? Usage()) + usage } }
}
