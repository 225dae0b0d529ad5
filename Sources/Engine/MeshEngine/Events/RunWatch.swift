internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshStore
internal import Synchronization

/// Follows the journal of one run. It reads when the run actor sends a notice, and periodically in case one was lost.
final class RunWatch: Sendable {
    private let id: String
    private let actors: ActorClient
    private let signal: Signal
    private let subscription: RunService.Subscription
    /// The signal's version before the last read; nil if the next read must not wait.
    private let seen = Mutex<Int?>(nil)
    /// What the last notice brought.
    private let snapshot: Lines.Box
    private let room = ValueRoom.ofAnswer()

    init(_ id: String, topic: Topic, actors: ActorClient, service: RunService, period: Duration) {
        let signal = Signal(period: period)
        let snapshot = Lines.Box()
        self.id = id
        self.actors = actors
        self.signal = signal
        self.snapshot = snapshot
        self.subscription = service.subscribe(to: topic) { lines in
            snapshot.lines.withLock { $0 = lines }
            signal.fire()
        }
    }

    /// The run began after this watch and notifies this node, so nothing needs to be read before the first notice.
    func skipFirstRead() { self.seen.withLock { $0 = 0 } }

    /// The first call returns at once. Later ones wait until the journal may have grown. Nil if there is no such run.
    func next(from index: Int) async throws -> (record: RunRecord, entries: [JournalEntry])? {
        try await self.wait()
        return try await self.read(from: index)
    }

    func wait() async throws {
        if let seen = self.seen.withLock({ $0 }) { try await self.signal.wait(after: seen) }
    }

    // Inlined, its frame would be held during the wait.
    @inline(never)
    func read(from index: Int) async throws -> (record: RunRecord, entries: [JournalEntry])? {
        self.seen.withLock { $0 = self.signal.version }
        let lines = self.snapshot.lines.withLock { exchange(&$0, with: []) }
        let page = try await self.actors.journal(
            of: self.id, from: index, startingWith: Array(lines.prefix(1) + lines.dropFirst(1 + index)), detail: .shown,
            within: self.room)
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
