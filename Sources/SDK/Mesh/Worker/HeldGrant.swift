internal import MeshRuns

/// Decides whether a step of one execution may begin without asking the node.
struct HeldGrant {
    private static let epoch = ContinuousClock.now

    /// In milliseconds. It also counts while the process is frozen or the machine sleeps.
    static var clock: Int64 { Int64((ContinuousClock.now - Self.epoch) / .milliseconds(1)) }

    var term: StepGrant.Term?
    /// The `cancel` frames that were sent.
    var cancels = 0
    /// The worker or its node is draining.
    var isRevoked = false

    /// What the node would answer. Nil if it must be asked.
    func execute(_ step: WorkerFrame.Step, key: String, of run: NodeFrame.Run, open: Int, notes: Int) -> NodeFrame
        .Execute?
    {
        guard let grant = run.grant, let until = self.term?.until, Self.clock < until, !self.isRevoked,
            self.term?.after ?? 0 == self.cancels + notes, open < grant.openMax, grant.covers(step),
            step.undo != true
        else { return nil }
        // This SDK makes no spans.
        return NodeFrame.Execute(idempotencyKey: digest(grant.seed, step.of ?? key), traceparent: nil)
    }
}
