internal import MeshAPI
internal import MeshRuns

/// Takes what the body of a step produces in the daemon.
final class AttemptStep: StepOutput {
    private let live: LiveStep
    /// Makes sure that readers know of the step.
    private let announce: @Sendable () -> Void

    fileprivate init(live: LiveStep, announce: @escaping @Sendable () -> Void) {
        self.live = live
        self.announce = announce
    }

    func chunk(_ text: String, key: String) {
        self.announce()
        self.live.add(text: text)
    }

    func reasoning(_ text: String) {
        self.announce()
        self.live.add(reasoning: text)
    }

    func reset(key: String) { self.live.withdraw() }

    func progress(_ value: JSONValue, key: String) {
        self.announce()
        self.live.add(progress: value)
    }
}

extension RunStep {
    convenience init(key: String, idempotencyKey: String, live: LiveStep, announce: @escaping @Sendable () -> Void = {})
    {
        self.init(
            key: key, idempotencyKey: idempotencyKey,
            output: AttemptStep(live: live, announce: announce))
    }
}
