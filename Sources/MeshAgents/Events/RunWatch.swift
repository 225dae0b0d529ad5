internal import MeshAPI
internal import MeshCore
internal import Synchronization

/// Follows the journal of one run. It reads when the run actor sends a notice, and periodically in case one was lost.
final class RunWatch: Sendable {
    private let id: String
    private let actors: ActorClient
    private let signal: Signal
    private let subscription: RunService.Subscription
    /// The signal's version before the last read; nil if the next read must not wait.
    private let seen = Mutex<Int?>(nil)

    init(_ id: String, topic: Topic, actors: ActorClient, service: RunService, period: Duration) {
        let signal = Signal(period: period)
        self.id = id
        self.actors = actors
        self.signal = signal
        self.subscription = service.subscribe(to: topic) { signal.fire() }
    }

    /// The first call returns at once. Later ones wait until the journal may have grown. Nil if there is no such run.
    func next(from index: Int, waits: Bool = true) async throws -> (record: RunRecord, entries: [JournalEntry])? {
        if waits, let seen = self.seen.withLock({ $0 }) { try await self.signal.wait(after: seen) }
        self.seen.withLock { $0 = self.signal.version }
        let page = try await self.actors.journal(of: self.id, from: index, detail: .shown)
        let node = self.actors.mesh.localNode.description
        if let open = page?.record.open, !open.watchers.contains(node) {
            _ = try await self.actors.call(
                SystemPath.run(self.id), RunActor.Command.watch(node: node), as: Ignored.self)
            // The journal may have grown before the run actor knew of this node.
            self.signal.fire()
        }
        return page
    }
}
