package import Logging
internal import MeshAPI
package import MeshCore
internal import MeshDocuments
public import MeshJournal
internal import MeshRunActors
internal import MeshRuns
package import MeshStore
internal import MeshWorkers

/// Starts, reads and ends runs for one caller. Each further feature is a `CallerService` on top of it.
public struct AgentService: Sendable {
    /// How long a start waits for its turn on a node that is behind.
    private static let startWaitMax = Duration.seconds(10)
    private static let undoWaitMax = Duration.seconds(5)
    /// A node that takes all requests leads at most so many times its share of the runs.
    private static let idDrawsMax = 8

    public let engine: Engine
    /// Limits the agents, runs and sessions that this value offers.
    public package(set) var caller: Caller
    /// The W3C `traceparent` that new runs continue, or an empty string.
    public var trace = ""
    /// The deployed version of the run on whose behalf it acts.
    @Boxed var release: ReleaseID? = nil

    package var actors: ActorClient { self.engine.actors }
    package var catalog: AgentCatalog { self.engine.catalog }
    package var settings: AgentSettings { self.engine.settings }
    package var logger: Logger { self.engine.logger }
    var live: RunService { self.engine.live }
    var telemetry: Telemetry? { self.engine.telemetry }

    /// Calls `body` with a service whose runs exist in this process only, and end when `body` returns.
    public func ephemeral<Result: Sendable>(_ body: (AgentService) async throws -> Result) async throws -> Result {
        try await self.engine.ephemeral { try await body(self.on($0)) }
    }

    func on(_ engine: Engine) -> AgentService {
        AgentService(engine: engine, caller: self.caller, trace: self.trace)
    }

    // MARK: Agents

    public func agents() -> [AgentContract] {
        self.catalog.agents(in: self.actors.mesh).filter { self.permissions.mayUse($0.contract.name) }.map(
            self.contract)
    }

    public func agent(_ name: String) throws -> AgentContract {
        self.contract(of: try self.definition(of: name).agent)
    }

    private func contract(of agent: Agent) -> AgentContract {
        var contract = agent.contract
        if self.engine.isPaused(contract.name) { contract.paused = true }
        guard contract.kind == WorkerRegistry.kind else { return contract }
        let count = self.engine.workers?.workers.count { !$0.draining && $0.agents.contains(contract.name) }
        contract.workers = count
        return contract
    }

    // MARK: Runs

    /// Throws what `start` would refuse.
    public func check(_ start: RunStart) throws { _ = try self.request(for: start) }

    /// Returns the run's id once the run is durable.
    public func start(_ start: RunStart) async throws -> String {
        try await self.begin(start, as: self.id(of: start)).id
    }

    /// Starts a run, and returns when it has ended or needs input. Canceling the calling task does not cancel the run.
    public func call(_ start: RunStart) async throws -> RunHistory {
        let id = self.id(of: start)
        let watch = self.watch(id, topic: .status(id))
        if try await self.begin(start, as: id).isNew { watch.skipFirstRead() }
        return try await self.last(from: id, watch) { $0.end != nil || !$0.questions.isEmpty }
    }

    private func id(of start: RunStart) -> String {
        let agent = start.draft.map { start.agent + "/" + $0.fingerprint } ?? start.agent
        if let id = start.id { return id }
        guard let key = start.idempotencyKey else { return self.nearbyID(for: start) }
        let id = scoped(digest(agent, key), to: self.caller.id)
        if let name = SessionKey.session(namedBy: key),
            let session = try? SessionPath.path(ofSession: name, agent: start.agent, owner: self.caller.id)
        {
            return self.engine.mesh.placement.id(like: id, beside: session)
        }
        return KeyPrefix.place(id, ofKey: key, in: self.engine.mesh.placement)
    }

    private func sessionPath(of start: RunStart) -> ActorPath? {
        start.session.flatMap { try? self.path(ofSession: $0, agent: start.agent) }
    }

    /// A random id that saves messages: in the partition of the run's session, or else in one that this node leads.
    private func nearbyID(for start: RunStart) -> String {
        let mesh = self.engine.mesh
        let id = randomID()
        if let session = self.sessionPath(of: start) { return mesh.placement.id(like: id, beside: session) }
        let stem = String(id.dropLast())
        return Chance.shuffled("0123456789abcdef").prefix(Self.idDrawsMax).lazy.map { stem + String($0) }
            .first { mesh.leads(actor: SystemPath.run($0)) } ?? id
    }

    private func begin(_ start: RunStart, as id: String) async throws -> (id: String, isNew: Bool) {
        let direct = self.engine.directCall(of: id)
        var request = try direct?.request ?? self.request(for: start)
        request.watchers = [self.actors.mesh.localNode.description]
        request.created = direct?.created
        request.webhooks = start.webhooks
        (request.actor, request.callbacks) = (start.actor, start.callbacks)
        request.traceparent = self.trace.isEmpty ? nil : self.trace
        // The start may still wait in a mailbox when a backup is taken. An ephemeral run may have used its keys already.
        if direct == nil { request.identify(as: start.identity ?? randomID()) }
        var isSent = false
        defer { if !isSent { request.blobs.forEach(self.actors.discard) } }
        let mayRepeat = start.id ?? start.idempotencyKey != nil
        let checksBudgets = direct == nil && !start.isNeverResent
        do { if checksBudgets { try await self.budgets.check(Funding(request)) } } catch let error as AccessError {
            // A repeated request still finds its run.
            guard mayRepeat, try await self.record(of: id) != nil else { throw error }
        }
        if request.tags?.base != nil { try await self.checkBase(of: request, as: id) }
        if !start.files.isEmpty || !start.earlierFiles.isEmpty {
            try await request.attach(filesOf: start, using: self.actors)
        }
        let free = self.engine.commands.take()
        var permit = free
        if permit == nil { permit = await self.engine.commands.wait(in: start.agent, timeout: Self.startWaitMax) }
        guard let permit else {
            throw MeshError(
                .overloaded, "this node gets more runs of \(start.agent) than it can store",
                hint: "retry later, or start fewer at once", retryAfter: .seconds(2))
        }
        let keys = self.engine.providerKeys
        request.keyMarker = try start.providerKey.map { try keys.hold($0, on: self.actors.mesh.localNode) }
        defer { if let marker = request.keyMarker { keys.release(marker, after: id, of: self) } }
        // A delayed run enters its session when it is due.
        let session = start.session == nil || request.delay != nil ? nil : request.gates.first?.actor
        var isStored = false
        if let session {
            // These reads may wait for another partition.
            permit.release()
            let outcome = try await self.sessionQueue.startOrCheck(start, request, as: id, at: session)
            guard outcome != .started else { return (id, true) }
            isStored = outcome == .unknown
        }
        // A node that is behind only stores the run.
        let onlyStores = free == nil || self.engine.executor.prefersLeader(for: id, request)
        let slot = onlyStores ? nil : self.engine.executor.reserve(id, for: request)
        request.claim = slot?.claim
        isSent = true
        do {
            let (admission, snapshot): (RunActor.Admission, _) = try await self.actors.call(
                run: id, .start(request), holding: session == nil ? permit : self.engine.commands.force())
            guard admission != .backlogIsFull else { throw BacklogIsFull() }
            isStored = true
            if let slot, !snapshot.isEmpty {
                let launch = Launch(definition: request.definition, snapshot: snapshot)
                self.engine.executor.execute(in: slot) { launch }
            }
            // The run enters its session by itself, but the caller's next message could overtake that. An earlier try of
            // this request may have ended before it came here.
            var isQueued = session != nil
            if isQueued, admission == .repeated {
                isQueued = try await self.actors.record(of: id)?.open?.awaitedGate?.isSession == true
            }
            if let session, isQueued { try await self.sessionQueue.enter(session, with: start, as: id) }
            return (id, admission == .started)
        } catch is BacklogIsFull {
            throw MeshError.backlogIsFull(start.agent, self.settings)
        } catch let error as MeshError
            where error.code == .overloaded && error.accepted == .no && mayRepeat && !isStored
        {
            // A leader that is low on disk refuses every start, also of a run that it has.
            guard try await self.record(of: id)?.isRepeated(by: request) == true else { throw error }
            return (id, false)
        } catch let error as MeshError where error.code != .conflict && (isStored || error.accepted != .no) {
            throw error.afterPossibleStart(of: id)
        }
    }

    private struct BacklogIsFull: Error {}

    /// Checks a call against the agent's contract and the limits.
    package func request(for start: RunStart, checksInput: Bool = true) throws -> RunRequest {
        if let request = start.prepared { return request }
        try self.caller.checkMayChange()
        let name = start.agent
        let input = start.input
        let variables = start.variables
        let session = self.permissions.session(of: start)
        try start.draft?.checkPlacement(of: name, in: self.namespaces.mesh)
        let own = start.draft?.stored ?? start.spec.map { StoredAgent(kind: "Agent", spec: $0) }
        let (agent, stored) = try own.map { (try self.catalog.load($0), $0) } ?? self.definition(of: name)
        guard agent.contract.invocable else {
            throw MeshError(
                .invalidArgument, "\(name) is a background task and cannot be called",
                hint: "subscribe to its events if it publishes any")
        }
        do {
            try (variables.isEmpty ? input : [input, .object(variables)]).checkSize(as: "the input")
        } catch {
            throw MeshError(.tooLarge, error.message, hint: error.hint)
        }
        try start.checkFiles(for: agent.contract)
        if start.base != nil { try agent.checkTakesBases() }
        if checksInput, let violations = agent.inputSchema?.violations(in: input), !violations.isEmpty {
            throw MeshError(
                .invalidArgument,
                "the input breaks the contract of \(name): \(violations.prefix(8).joined(separator: "; "))",
                hint: "'meshnode agents \(name)' shows its input schema")
        }
        var request = RunRequest(
            agent: name, session: session, input: input, variables: variables, definition: stored,
            retention: agent.retention.runs ?? self.settings.retention)
        request.tags = try RunTags.of(start)
        request.code = agent.deployment?.code
        if agent.deployment?.waits == true { request.waitsForVersion = true }
        if agent.undoesOnFailure, !self.settings.isEphemeral { request.undo = .onFailure }
        request.tags = try self.permissions.completing(request.tags, of: start, for: agent)
        if start.failsFast { request.failFast() }
        request.limitRetentionIfUnstored()
        if let session {
            // A team's draft may have a name that its namespace does not have yet.
            if start.draft == nil { try self.permissions.checkMayUse(name) }
            let path = try SessionPath.path(ofSession: session, agent: name, owner: self.caller.id).description
            request.gates.append(Gate(path: path, capacity: 1, rejects: start.onBusy == .reject ? true : nil))
            if start.canSteer { request.gates[0].steers = true }
        } else if start.onBusy != .queue {
            throw MeshError(.invalidArgument, "'on_busy' applies to a session", hint: "name one, or leave it out")
        }
        // No agent's name has a tilde.
        request.gates += try agent.gates(at: start.draft == nil ? name : name + "~draft", in: self.engine)
        request.ownTimeout = agent.timeout?.wholeMilliseconds
        if self.settings.isEphemeral { try self.engine.refuseIfPaused(name) }
        guard request.needsWorker || self.settings.mayHost(name) else {
            throw MeshError(
                .conflict, "an ephemeral run executes on this node, which does not meet the requirements of \(name)",
                hint: "make a durable call, or ask a node that meets them")
        }
        request.delay = start.delay
        request.budget = start.budget
        request.owner = self.caller.id
        request.tokensPerDay = self.caller.tokensPerDay
        return request
    }

    package func record(of id: String) async throws -> RunRecord? {
        guard SystemPath.isSegment(id) else { return nil }
        return try await self.actors.record(of: id).flatMap { self.permissions.maySee($0) ? $0 : nil }
    }

    package func find(_ id: String, detail: JournalDetail = .shown) async throws -> RunHistory? {
        guard SystemPath.isSegment(id),
            let page = try await self.actors.journal(
                of: id, from: 0, detail: detail, within: detail == .all ? nil : .ofAnswer()),
            self.permissions.maySee(page.record)
        else { return nil }
        return page.entries.reduce(into: self.permissions.history(id, page.record)) { $0.apply($1) }
    }

    public func run(_ id: String) async throws -> RunHistory {
        guard let history = try await self.find(id) else { throw MeshError.noRun(id) }
        return history
    }

    /// Returns when the run, or the last that continues it, has ended. Canceling the calling task does not cancel the run.
    public func end(of id: String) async throws -> RunHistory { try await self.last(from: id) { $0.end != nil } }

    /// Returns when the run has ended or needs input.
    public func endOrQuestion(of id: String) async throws -> RunHistory {
        try await self.last(from: id) { $0.end != nil || !$0.questions.isEmpty }
    }

    /// Follows the runs that continue one another.
    private func last(from id: String, _ watch: RunWatch? = nil, until condition: (RunHistory) -> Bool) async throws
        -> RunHistory
    {
        var run = try await self.run(id, watch, until: condition)
        while run.status == .completed, run.record.lineage?.next != nil {
            run = try await self.run(try await self.latest(of: run.id), until: condition)
        }
        return run
    }

    private func run(_ id: String, _ watch: RunWatch? = nil, until condition: (RunHistory) -> Bool) async throws
        -> RunHistory
    {
        guard SystemPath.isSegment(id) else { throw MeshError.noRun(id) }
        let watch = watch ?? self.watch(id, topic: .status(id))
        var known: RunHistory?
        while let page = try await watch.next(from: known?.count ?? 0), self.permissions.maySee(page.record) {
            var history = known.take() ?? self.permissions.history(id, page.record)
            history.update(page.record)
            for entry in page.entries { history.apply(entry) }
            if condition(history) { return history }
            known = history
        }
        throw MeshError.noRun(id)
    }

    /// Returns the run or its successor once that has ended, or has been undoing its steps for a while. Canceling a run
    /// that has failed undoes its steps. In a paused mesh it returns at once, since a run that has begun ends only later.
    public func cancel(_ id: String) async throws -> RunHistory {
        let run = try await self.cancelIfOpen(id)
        guard try await Retries(service: self).undo(failed: run) else { return run }
        return try await self.stopped(id)
    }

    /// Leaves a failed run as it is, so that a cancel which meets a failure undoes nothing.
    package func cancelIfOpen(_ id: String) async throws -> RunHistory {
        try self.caller.checkMayChange()
        guard let record = try await self.record(of: id) else { throw MeshError.noRun(id) }
        let target = record.continuation == nil ? id : try await self.latest(of: id)
        let open = target == id ? record.open : try await self.record(of: target)?.open
        // Giving up an undo is an operator's decision, and not that of a person who presses Stop twice.
        let isStuck = open?.undoing != nil && open?.stall != nil && self.caller.browser == nil
        _ = try await self.actors.call(
            SystemPath.run(isStuck ? target : id), isStuck ? RunActor.Command.skipUndo : .cancel, as: Ignored.self)
        return try await self.stopped(id)
    }

    private func stopped(_ id: String) async throws -> RunHistory {
        let since = ContinuousClock.now
        let isPaused = self.engine.mesh.isPaused
        return try await self.last(from: try await self.latest(of: id)) {
            $0.end != nil || isPaused || $0.record.open?.undoing != nil && .now - since > Self.undoWaitMax
        }
    }

    /// Deletes a run that has ended, and the runs below it.
    public func delete(_ id: String) async throws {
        try self.caller.checkMayChange()
        guard let history = try await self.find(id, detail: .none) else { throw MeshError.noRun(id) }
        _ = try await self.actors.call(SystemPath.run(id), RunActor.Command.delete, as: Ignored.self)
        for child in history.steps.values.compactMap(\.start.child) {
            // A child that is gone or still stopping expires by itself.
            do { try await self.continuations.delete(child) } catch let error as MeshError
                where [.notFound, .conflict].contains(error.code)
            {}
        }
    }

    /// Checks the run and the cursor. The stream begins after `cursor`, or at the start of the run.
    public func events(of id: String, after cursor: String? = nil) async throws -> RunEvents {
        guard let record = try await self.record(of: id) else { throw MeshError.noRun(id) }
        guard self.permissions.concealment(of: record) != .values else {
            throw AccessError(
                .forbidden, "the guardrails of a run above \(id) withhold its events", hint: "follow that run instead")
        }
        return RunEvents(service: self, id: id, cursor: try cursor.map { try EventCursor($0, of: id) } ?? EventCursor())
    }

    func watch(_ id: String, topic: Topic? = nil) -> RunWatch {
        RunWatch(
            id, topic: topic ?? .journal(id), actors: self.actors.persistent, service: self.live,
            period: self.settings.pollPeriod)
    }

    /// Gives this node's readers of the run's events a batch now, and not only at their next poll.
    package func wakeReaders(of id: String) { self.live.receive(notice: Topic.journal(id).bytes) }

    /// Nil if the caller has no such run. Unless it `isWhole`, large values are left out, as in a listing.
    package func lookUp(_ id: String, isWhole: Bool) async throws -> RunHistory? {
        try await self.find(id, detail: isWhole ? .shown : .none)
    }
}

extension MeshError {
    func afterPossibleStart(of run: String) -> MeshError {
        var error = self
        error.message += "; the run may have started, as \(run)"
        error.accepted = .unknown
        return error
    }

    package static func backlogIsFull(_ agent: String, _ settings: AgentSettings) -> MeshError {
        MeshError(
            .overloaded, "about \(settings.backlogMax) runs of \(agent) already wait",
            hint: "retry later, or raise --max-backlog; 'meshnode runs show' says what a pending run waits for",
            retryAfter: .seconds(5))
    }

    package static func noRun(_ id: String) -> MeshError {
        MeshError(
            .notFound, "there is no run '\(id.prefix(64))'",
            hint: "give at least 8 digits of an id that 'meshnode runs list' shows; finished runs expire")
    }
}
