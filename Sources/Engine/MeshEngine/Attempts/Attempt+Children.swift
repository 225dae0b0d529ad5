internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import Synchronization

// Where a child is stored, and how it gets its first attempt.
extension Attempt {
    /// A run with more steps in progress spreads its further children over the partitions.
    private static let nearChildrenMax = 8
    /// After so long a child starts without its turn.
    private static let turnWaitMax = Duration.seconds(60)
    private static let cancelWaitMax = Duration.seconds(5)

    /// Records the step. While this node is starting many children, each agent takes its turn.
    func begin(_ start: StepStart, child request: RunRequest) async throws {
        let engine = self.service.engine
        let id = self.id(ofChildAt: start.key)
        var start = start
        var request = request
        if start.earlierChild != nil, try await ChildRetry.begin(start, &request, in: self) { return }
        start.childCall?.run = id
        let isNew = self.children.withLock { $0.add(id, at: start.key) }
        // A run that has ended reserves nothing for a child.
        guard self.record.open != nil else { return try await self.begin(start, .child(request)) }
        let counters = self.record.open?.ending == nil ? self.record.parent?.counters ?? [] : []
        // A child starts after the earlier ones, so it must not hold a permit that one of those still needs.
        let isFirstInLine = self.children.withLock { !$0.hasQueue }
        if counters.isEmpty, isFirstInLine, let permit = engine.childStarts.take() {
            defer { permit.release() }
            return try await self.launch(request, as: id, at: start.key, isNew: isNew) { request, host in
                try await self.begin(start, inOrder: request, reservingOn: host)
            }
        }
        let (isSent, sent) = AsyncStream.makeStream(of: Void.self)
        defer { sent.finish() }
        let permit = try await self.awaitTurn(announcing: isSent, below: counters)
        defer { permit?.release() }
        try await self.launch(request, as: id, at: start.key, isNew: isNew) { request, _ in
            try await self.begin(self.belated(start), .child(request)) { sent.finish() }
        }
    }

    /// The next child waits until `isSent` has ended.
    private func awaitTurn(announcing isSent: AsyncStream<Void>, below counters: [String]) async throws -> Permits
        .Permit?
    {
        let earlier = self.children.withLock { $0.enterQueue(announcing: isSent) }
        defer { self.children.withLock { $0.leaveQueue() } }
        if let earlier { await Task.immediate { for await _ in earlier {} }.value }
        try await self.awaitCancel(ifAnyStops: counters)
        return await self.service.engine.childStarts.wait(in: self.agent, timeout: Self.turnWaitMax)
    }

    /// The cancel of an exceeded budget descends one level at a time, and a runaway tree would go on growing below it.
    private func awaitCancel(ifAnyStops ancestors: [String]) async throws {
        for run in ancestors where (try? await self.service.engine.actors.record(of: run))?.open?.stop != nil {
            return try await Task.sleep(for: Self.cancelWaitMax)
        }
    }

    /// If this node has room for the child, the child's start claims it. Otherwise `record` may get another node to ask.
    ///
    /// In one partition, the commit of a turn also queues its messages, ahead of any later command. So a child in this
    /// run's partition need not wait for the commit of its start, nor this run for that of the step's end.
    private func launch(
        _ request: RunRequest, as id: String, at key: String, isNew: Bool,
        record: (RunRequest, NodeID?) async throws -> Void
    ) async throws {
        let engine = self.service.engine
        var request = request
        let placement = engine.mesh.placement
        let isNear =
            isNew && request.input.bytes.count + (request.variables?.bytes.count ?? 0) <= AgentLimits.inlineBytesMax / 2
            && placement.partition(of: SystemPath.run(id)) == placement.partition(of: SystemPath.run(self.id))
        guard let slot = engine.executor.reserve(id, for: request) else {
            return try await record(request, isNear ? engine.executor.distantHost(for: id, request) : nil)
        }
        request.claim = slot.claim
        if isNear {
            request = self.created(request)
            try await record(request, nil)
            slot.inbox.caller.withLock { $0 = (self.inbox, key) }
            return engine.executor.execute(in: slot) { [request] in try Launch(foreseeing: request, as: id, engine) }
        }
        let signal = Signal(period: Executor.launchTimeout)
        let snapshot = Lines.Box()
        let subscription = engine.live.subscribe(to: .launch(token: slot.claim.token)) { lines in
            snapshot.lines.withLock { $0 = lines }
            signal.fire()
        }
        try await record(request, nil)
        engine.executor.execute(in: slot) { [definition = request.definition] in
            defer { withExtendedLifetime(subscription) {} }
            try await signal.wait(after: 0)
            guard signal.version > 0 else { return try await engine.executor.claim(1, in: slot) }
            return Launch(definition: definition, snapshot: snapshot.lines.withLock { $0 })
        }
    }

    /// For a child that executes before its start has committed.
    private func created(_ request: RunRequest) -> RunRequest {
        var request = request
        request.created = wallClock()
        request.traceparent = self.record.trace?.traceparent()
        return request
    }

    /// Children enter the journal in the order of their calls, however long another node takes to reserve a slot.
    private func begin(_ start: StepStart, inOrder request: RunRequest, reservingOn host: NodeID? = nil) async throws {
        guard host != nil || self.children.withLock({ $0.sendsInOrder }) else {
            return try await self.begin(start, .child(request))
        }
        let (engine, (isSent, sent)) = (self.service.engine, AsyncStream.makeStream(of: Void.self))
        let earlier = self.children.withLock { $0.takePlace(announcing: isSent) }
        defer { sent.finish() }
        var (request, reserved) = (request, self.created(request))
        if let host, let id = start.child, var claim = await engine.executor.reserve(id, for: reserved, on: host) {
            claim.callerHost = engine.mesh.localNode.description
            reserved.claim = claim
            request = reserved
            let subscription = engine.live.subscribe(to: .completion(token: claim.token)) { [inbox = self.inbox] in
                inbox.receive($0)
            }
            self.children.withLock { $0.watch(start.key, with: subscription) }
        }
        // A canceled call waits too, because the next child waits only for this one.
        if let earlier { await Task.immediate { for await _ in earlier {} }.value }
        do { try await self.begin(self.belated(start), .child(request)) { sent.finish() } } catch {
            if let host, let claim = request.claim { engine.executor.withdraw(claim, on: host) }
            throw error
        }
    }

    /// Nil until the step has begun.
    package func child(at key: String) -> String? { self.withHistory { self.child(at: key, in: $0) } }

    func child(at key: String, in history: RunHistory) -> String? {
        self.children.withLock { $0.ids[key] } ?? history.steps[key]?.start.child
    }

    /// In this run's partition, messages between the two need no outbox.
    private func id(ofChildAt key: String) -> String {
        let (record, open) = self.state.withLock { ($0.history.record, $0.openCount) }
        let id = record.child(at: key, of: self.id)
        let placement = self.service.engine.mesh.placement
        guard open <= Self.nearChildrenMax else { return id }
        return placement.id(like: id, beside: SystemPath.run(self.id))
    }
}
