internal import MeshAPI
package import MeshCore
internal import MeshRuns
internal import MeshStore
internal import Synchronization

// Where a child is stored, and how it gets its first attempt.
extension Attempt {
    /// A run with more steps in progress spreads its further children over the partitions.
    private static let nearChildrenMax = 8
    /// After this time the slot of a child asks for its claim, in case the notice was lost.
    private static let launchTimeout = Duration.seconds(2)

    /// Records the step. If this node has room for the child, the child's start claims it.
    func begin(_ start: StepStart, child request: RunRequest) async throws {
        let (engine, id) = (self.service.engine, self.id(ofChildAt: start.key))
        var (start, request) = (start, request)
        if start.earlierChild != nil, try await ChildRetry.begin(start, &request, in: self) { return }
        start.child = id
        let isNew = self.state.withLock { $0.children.updateValue(id, forKey: start.key) == nil }
        guard self.record.open?.isScheduled == true, let slot = engine.executor.reserve(id, for: request) else {
            return try await self.begin(start, .child(request))
        }
        request.claim = slot.claim
        let placement = engine.mesh.placement
        if isNew, request.input.bytes.count + (request.variables?.bytes.count ?? 0) <= AgentLimits.inlineBytesMax / 2,
            placement.partition(of: SystemPath.run(id)) == placement.partition(of: SystemPath.run(self.id))
        {
            return try await self.begin(start, nearChild: request, in: slot)
        }
        let (signal, snapshot) = (Signal(period: Self.launchTimeout), Lines.Box())
        let subscription = engine.live.subscribe(to: .launch(token: slot.claim.token)) { lines in
            snapshot.lines.withLock { $0 = lines }
            signal.fire()
        }
        try await self.begin(start, .child(request))
        engine.executor.execute(in: slot) { [definition = request.definition] in
            defer { withExtendedLifetime(subscription) {} }
            try await signal.wait(after: 0)
            guard signal.version > 0 else { return try await engine.executor.claim(1, in: slot) }
            return Launch(definition: definition, snapshot: snapshot.lines.withLock { $0 })
        }
    }

    /// In one partition, the commit of a turn also queues its messages, ahead of any later command. So the child need not
    /// wait for the commit of its start, nor this run for that of the step's end.
    private func begin(_ start: StepStart, nearChild request: RunRequest, in slot: Slot) async throws {
        var request = request
        (request.created, request.traceparent) = (wallClock(), self.record.trace?.traceparent())
        try await self.begin(start, .child(request))
        slot.inbox.caller.withLock { $0 = (self.inbox, start.key) }
        let engine = self.service.engine
        engine.executor.execute(in: slot) { [request] in
            Launch(definition: request.definition, snapshot: try RunMachine.foresee(request, as: slot.run, engine))
        }
    }

    /// Nil until the step has begun.
    package func child(at key: String) -> String? {
        self.state.withLock { $0.children[key] ?? $0.history.steps[key]?.start.child }
    }

    /// In this run's partition, messages between the two need no outbox.
    private func id(ofChildAt key: String) -> String {
        let (record, open) = self.state.withLock { ($0.history.record, $0.busy + $0.awaited.count) }
        let (id, placement) = (record.child(at: key, of: self.id), self.service.engine.mesh.placement)
        guard record.open?.isScheduled == true, open <= Self.nearChildrenMax else { return id }
        return placement.id(like: id, beside: SystemPath.run(self.id))
    }
}

extension Placement {
    /// A run's id with other last digits, so that the run lies in the partition of `actor`.
    package func id(like id: String, beside actor: ActorPath) -> String {
        self.id(like: id, in: self.partition(of: actor))
    }

    func id(like id: String, in partition: Partition) -> String {
        let stem = String(id.dropLast(5))
        return self.ending(of: SystemPath.run(stem).description, in: partition).map { stem + $0 } ?? id
    }
}
