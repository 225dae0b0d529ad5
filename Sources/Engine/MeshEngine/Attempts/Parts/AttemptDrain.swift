/// How far an attempt is in leaving a node or a worker that is stopping.
struct AttemptDrain {
    /// The worker is being drained.
    private(set) var shouldYield = false
    /// The node or the worker is being drained, and a branch has stopped before its next step.
    private(set) var isYielding = false
    /// The run actor was told that this node is stopping.
    private(set) var isReported = false

    var hasBegun: Bool { self.shouldYield || self.isYielding }

    /// An ephemeral run has no other attempt to yield to.
    mutating func noteDrainOfWorker(isEphemeral: Bool) { self.shouldYield = !isEphemeral }
    mutating func yield() { self.isYielding = true }
    mutating func noteReport() { self.isReported = true }
}
