internal import MeshAPI
internal import MeshCore
internal import Synchronization

// Where a child is stored, and how it gets its first attempt.
extension Attempt {
    /// A run with more steps in progress spreads its further children over the partitions.
    private static let nearChildrenMax = 8
    /// After this time the place of a child asks for its claim, in case the notice was lost.
    private static let launchTimeout = Duration.seconds(2)

    /// Records the step. If this node has room for the child, the child's start claims it.
    func begin(_ start: StepStart, child request: RunRequest) async throws {
        let (engine, id) = (self.service.engine, self.id(ofChildAt: start.key))
        var (start, request) = (start, request)
        start.child = id
        self.state.withLock { $0.children[start.key] = id }
        guard self.record.open?.isScheduled == true, let place = engine.executor.reserve(id, for: request) else {
            return try await self.begin(start, .child(request))
        }
        request.claim = place.claim
        let (signal, snapshot) = (Signal(period: Self.launchTimeout), Lines.Box())
        let subscription = engine.live.subscribe(to: .launch(token: place.claim.token)) { lines in
            snapshot.lines.withLock { $0 = lines }
            signal.fire()
        }
        try await self.begin(start, .child(request))
        engine.executor.execute(in: place) { [definition = request.definition] in
            defer { withExtendedLifetime(subscription) {} }
            try await signal.wait(after: 0)
            guard signal.version > 0 else { return try await engine.executor.claim(1, in: place) }
            return Launch(definition: definition, snapshot: snapshot.lines.withLock { $0 })
        }
    }

    /// Nil until the step has begun.
    func child(at key: String) -> String? {
        self.state.withLock { $0.children[key] ?? $0.history.steps[key]?.start.child }
    }

    /// In this run's partition, messages between the two need no outbox.
    private func id(ofChildAt key: String) -> String {
        let (record, open) = self.state.withLock { ($0.history.record, $0.busy + $0.awaited.count) }
        let (id, placement) = (record.child(at: key, of: self.id), self.service.engine.mesh.placement)
        guard record.open?.isScheduled == true, open <= Self.nearChildrenMax else { return id }
        let stem = String(id.dropLast(5))
        let partition = placement.partition(of: SystemPath.run(self.id))
        return placement.ending(of: SystemPath.run(stem).description, in: partition).map { stem + $0 } ?? id
    }
}
