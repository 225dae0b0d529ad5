internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

/// Room for one attempt on this node. While it exists, the node tells the run's leader that the attempt is alive.
final class Slot: Sendable {
    let run: String
    let claim: RunRecord.Claim
    /// Before any claim for it was sent.
    let since = ContinuousClock.now
    let lease: WorkerLease?
    /// It listens before the claim, so that it misses no notice.
    let inbox: Attempt.Inbox
    private let room: Permits.Permit
    private let subscription: RunService.Subscription
    private let engine: Engine

    /// The claim's token is made here and nowhere else. A run actor takes a repeated token for a repeated claim, so two
    /// executions that shared one, such as those of an offer that has arrived twice, would share an attempt.
    init(
        for run: String, offer: String? = nil, room: Permits.Permit, lease: WorkerLease?, code: WorkerVersion?,
        in engine: Engine
    ) {
        let node = engine.mesh.localNode
        let inbox = Attempt.Inbox(period: min(.seconds(1), engine.settings.parkAfter))
        let token = randomID()
        self.run = run
        self.claim = RunRecord.Claim(token: token, host: node.description, node: engine.mesh.name(of: node), code: code)
        self.room = room
        self.lease = lease
        self.inbox = inbox
        self.engine = engine
        self.subscription = engine.live.subscribe(to: .attempt(run)) { inbox.receive($0) }
        engine.tokens.withLock { $0[token] = offer ?? token }
    }

    deinit { _ = self.engine.tokens.withLock { $0.removeValue(forKey: self.claim.token) } }
}
