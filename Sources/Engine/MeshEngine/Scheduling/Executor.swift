internal import Logging
internal import MeshAPI
internal import MeshCapabilities
internal import MeshCore
internal import MeshJournal
internal import MeshPlacement
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

/// Executes attempts on this node.
///
/// An attempt first gets a `Slot`, and then claims its run: with the run's start, or after a dispatcher has offered the
/// run. So a run that waits for room or for a worker holds nothing and loses no attempts.
struct Executor: MeshService {
    struct Offer: Codable, Sendable {
        var run: String
        var agent: String
        var dispatch: Int
        var needsWorker: Bool
        var need: RunWork.Need?
        var priority: Int?
        /// Names the offer in `missing` until a claim has replaced it.
        var token = randomID()
        /// For room, or for a worker.
        var waits = false
    }

    indirect enum Request: Codable {
        /// Answers whether the node will claim the run.
        case offer(Offer)
        /// Answers those of the tokens that have no attempt here.
        case missing([String])
        /// Answers the claim of a slot that waits for this child, or null.
        case reserve(run: String, RunRequest)
        case withdraw(token: String)
    }

    static let name = "run-executor"
    /// How long an offer waits for room, and then for its turn to claim.
    private static let offerWait = Duration.seconds(2)
    /// How long an offer keeps its place in the line for a worker.
    private static let workerWait = Duration.seconds(120)
    private static let requestTimeout = Duration.seconds(10)
    /// The timeout of an offer, as a multiple of `workerWait` or of `offerWait`.
    private static let offerMargins = (worker: 1.25, waiting: 2.5, plain: 1.5)

    let engine: Engine

    var name: String { Self.name }
    private var mesh: any PartitionedMesh { self.engine.mesh }
    private var takesRuns: Bool { !self.mesh.isDraining && !self.mesh.isPaused }

    func receive(notice: [UInt8]) {}

    func answer(_ request: [UInt8]) async -> [UInt8] {
        switch try? JSON.decode(Request.self, from: request) {
        case .offer(let offer) where SystemPath.isSegment(offer.run): return JSON.encode(await self.accept(offer))
        case .missing(let tokens):
            return JSON.encode(self.engine.tokens.withLock { Set(tokens).subtracting($0.keys).subtracting($0.values) })
        case .reserve(let run, let child) where SystemPath.isSegment(run):
            return JSON.encode(self.keepSlot(for: run, child))
        case .withdraw(let token):
            self.engine.live.receive(notice: Topic.launch(token: token).bytes)
            return JSON.encode(true)
        default: return []
        }
    }

    /// Nil unless the node has taken the offer. It may do so after the timeout, so each try gets a token of its own.
    func send(_ offer: Offer, to node: NodeID) async -> Backlog.Phase? {
        var offer = offer
        offer.token = randomID()
        let margin = offer.waits ? Self.offerMargins.waiting : Self.offerMargins.plain
        let timeout =
            offer.waits && offer.needsWorker ? Self.workerWait * Self.offerMargins.worker : Self.offerWait * margin
        let isTaken =
            node == self.mesh.localNode
            ? await self.accept(offer) : (try? await self.ask(.offer(offer), on: node, timeout: timeout)) ?? false
        return isTaken ? .hosted(by: node, token: offer.token) : nil
    }

    func missing(among tokens: [String], on node: NodeID) async throws -> [String] {
        try await self.ask(.missing(tokens), on: node, timeout: Self.requestTimeout)
    }

    func ask<Answer: Decodable>(_ request: Request, on node: NodeID, timeout: Duration) async throws -> Answer {
        try JSON.decode(
            from: await self.mesh.request(JSON.encode(request), of: Self.name, on: node, timeout: timeout))
    }

    // MARK: Choosing

    /// Best first. This node needs no network, so it comes first unless the agent prefers another or calls workers there.
    func hosts(for run: String, of agent: String, route: AgentRoute?) -> [NodeID] {
        let local = self.mesh.localNode
        if let route, let hub = self.engine.workers {
            let nodes = hub.nodesWithRoom(for: route)
            return self.engine.settings.isEphemeral ? nodes.filter { $0 == local } : nodes
        }
        let placement = self.placement(of: agent)
        guard !placement.isEmpty else {
            let others = Chance.shuffled(self.mesh.members.filter { $0 != local })
            return self.byWorkers(of: agent, self.volunteers(among: self.mesh.isDraining ? others : [local] + others))
        }
        let hosts = self.mesh.hosts(for: SystemPath.attempt(agent, run), placement)
        guard placement.prefers.isEmpty else { return hosts }
        return self.byWorkers(of: agent, hosts.filter { $0 == local } + hosts.filter { $0 != local })
    }

    /// Puts the nodes first whose workers serve most of a flow's callees, since a child on another node needs an offer.
    private func byWorkers(of agent: String, _ nodes: [NodeID]) -> [NodeID] {
        guard nodes.count > 1, let hub = self.engine.workers else { return nodes }
        var seen = Set([agent])
        var pending = self.engine.agent(agent)?.callees ?? []
        var served = [NodeID: Int]()
        while let name = pending.popLast() {
            guard seen.insert(name).inserted, let callee = self.engine.agent(name) else { continue }
            pending += callee.callees
            guard callee.deployment != nil else { continue }
            for node in hub.nodes(serving: self.engine.route(of: name, nil)) { served[node, default: 0] += 1 }
        }
        return nodes.sorted { served[$0] ?? 0 > served[$1] ?? 0 }
    }

    /// Whether a new run should be left to the node that leads it, whose dispatcher puts itself first. That costs a
    /// commit for the claim, and halves the round trips of each step, so it pays for an agent with tools.
    func prefersLeader(for run: String, _ request: RunRequest) -> Bool {
        guard !request.needsWorker, let leader = self.engine.settings.leader(SystemPath.run(run)),
            leader != self.mesh.localNode, !self.engine.settings.isEphemeral,
            self.engine.agent(request.agent)?.tools != nil, self.placement(of: request.agent).prefers.isEmpty
        else { return false }
        return self.hosts(for: run, of: request.agent, route: nil).contains(leader)
    }

    /// Whether a run of the agent that starts here would also execute here, given room.
    func isHome(of agent: String) -> Bool {
        guard self.engine.deployment(of: agent) != nil, let hub = self.engine.workers else {
            return self.hosts(for: "-", of: agent, route: nil).first == self.mesh.localNode
        }
        return hub.nodes(serving: self.engine.route(of: agent, nil)).first == self.mesh.localNode
    }

    /// False if the agent has a requirement, and a run of it would not be placed on this node.
    func mayHost(_ agent: String) -> Bool {
        guard let placement = self.mesh.definition(named: AgentCatalog.key(of: agent))?.placement,
            placement.requires != nil
        else { return true }
        return self.mesh.hosts(for: SystemPath.attempt(agent, "-"), placement).contains(self.mesh.localNode)
    }

    func placement(of agent: String) -> ActorPlacement {
        guard let definition = self.mesh.definition(named: AgentCatalog.key(of: agent)) else { return ActorPlacement() }
        guard case .named("Agent", _) = definition.handler, let stored = StoredAgent(definition),
            (try? self.engine.catalog.load(stored))?.needsSandbox == true
        else { return definition.placement }
        var placement = definition.placement
        let sandbox = Requirement.isAdvertised(.capability(Agent.sandboxField))
        placement.requires = placement.requires.map { .all([$0, sandbox]) } ?? sandbox
        // If no member has a sandbox, the run executes all the same, and its tool says why it is refused.
        return self.mesh.hosts(for: SystemPath.attempt(agent, "-"), placement).isEmpty
            ? definition.placement : placement
    }

    /// Why a run that has not begun fails instead of waiting for a worker.
    func unavailability(of agent: String) -> AgentError? {
        let workers = self.engine.workers?.workers.filter { !$0.draining && $0.agents.contains(agent) } ?? []
        guard workers.allSatisfy({ $0.inactive.contains(agent) }) else { return nil }
        guard workers.isEmpty else {
            return AgentError(.notAvailable, "\(agent) is not active", hint: "its 'active_when' condition is false")
        }
        guard self.engine.settings.isEphemeral else { return nil }
        return AgentError(
            .notAvailable, "no worker serves \(agent)", hint: "start one, or make a durable call, which waits for it")
    }

    // MARK: Slots

    /// A slot for a run that is about to start, if it could begin here at once without overtaking others.
    func reserve(_ run: String, for request: RunRequest) -> Slot? {
        if let call = self.engine.directCall(of: run) {
            return Slot(
                for: run, room: self.engine.room.force(), lease: call.lease,
                code: call.lease.channel.versions[request.agent], in: self.engine)
        }
        let agent = request.agent
        let needsWorker = request.needsWorker && self.engine.workers != nil
        let route = needsWorker ? self.engine.route(for: request) : nil
        guard self.takesRuns, self.mayBeginAtOnce(request),
            needsWorker
                || self.placement(of: agent).isEmpty && self.engine.agent(agent)?.callees.isEmpty != false
                    && !self.mesh.takesOnlyAskedWork(self.mesh.localNode)
                || self.hosts(for: run, of: agent, route: nil).first == self.mesh.localNode,
            let room = self.engine.room.take()
        else { return nil }
        let lease = route.flatMap { self.engine.workers?.takeSlot(for: $0, yieldsToOthers: true) }
        guard lease != nil || !needsWorker else { return nil }
        return Slot(
            for: run, room: room, lease: lease, code: lease?.channel.versions[agent], in: self.engine
        )
    }

    func mayBeginAtOnce(_ request: RunRequest) -> Bool {
        let queue = RunWork.Queue(agent: request.agent, needsWorker: request.needsWorker, need: request.need)
        return request.gates.isEmpty && request.delay == nil && !self.engine.dispatcher.has(queue)
            && !self.engine.isPaused(request.agent) && !self.isFlooding(request.agent)
    }

    /// So many of the agent's attempts wait to start children that further ones would only take the node's room.
    private func isFlooding(_ agent: String) -> Bool {
        self.engine.childStarts.length(ofLine: agent) >= self.engine.settings.childStartsMax
    }

    private func accept(_ offer: Offer) async -> Bool {
        guard self.takesRuns, !self.isFlooding(offer.agent) else { return false }
        let needsWorker = offer.needsWorker && self.engine.workers != nil
        if needsWorker, offer.waits {
            return await self.acceptWithNextWorker(offer) { !self.engine.dispatcher.isOvertaken(offer) }
        }
        let route = needsWorker ? self.engine.route(of: offer.agent, offer.need) : nil
        let lease = route.flatMap { self.engine.workers?.takeSlot(for: $0, yieldsToOthers: false) }
        guard lease != nil || !needsWorker,
            let (slot, permit) = await self.admit(offer, lease: lease, on: lease?.channel)
        else {
            return false
        }
        let isClosing = offer.agent == RunWork.closing
        self.execute(in: slot) { try await self.claim(offer.dispatch, in: slot, isClosing: isClosing, holding: permit) }
        return true
    }

    /// Waits until a worker on any node has a free slot.
    func acceptWithNextWorker(_ offer: Offer, keepsWaiting: @escaping @Sendable () -> Bool) async -> Bool {
        guard let hub = self.engine.workers, self.takesRuns, !self.isFlooding(offer.agent) else { return false }
        let (answers, answer) = AsyncStream.makeStream(of: Bool.self)
        self.engine.tasks.spawn {
            defer { answer.finish() }
            let route = self.engine.route(of: offer.agent, offer.need)
            let isCurrent = { keepsWaiting() && route == self.engine.route(of: offer.agent, offer.need) }
            let isWanted: (Duration) -> Bool = { waited in
                isCurrent() && waited < Self.workerWait
                    && (waited < .seconds(1) || self.unavailability(of: offer.agent) == nil)
            }
            try? await hub.withChannel(to: .route(route), keepsWaiting: isWanted) { channel in
                guard isCurrent(), let (slot, permit) = await self.admit(offer, lease: nil, on: channel) else {
                    return
                }
                answer.yield(true)
                await self.attempt(in: slot, on: channel) {
                    try await self.claim(offer.dispatch, in: slot, holding: permit)
                }
            }
        }
        return await answers.first { $0 } ?? false
    }

    /// A claim waits its turn among the node's commands, so a node that is behind begins no further attempts.
    private func admit(_ offer: Offer, lease: WorkerLease?, on channel: WorkerChannel?) async -> (
        Slot, Permits.Permit
    )? {
        // A cancel must not wait for the runs that fill this node.
        var room = offer.agent == RunWork.closing ? self.engine.room.force() : self.engine.room.take()
        if room == nil, offer.waits {
            room = await self.engine.room.wait(in: offer.agent, timeout: Self.offerWait)
        }
        guard let room,
            let permit = await self.engine.commands.wait(in: "claim " + offer.agent, timeout: Self.offerWait)
        else { return nil }
        let code = channel?.versions[offer.agent]
        return (
            Slot(for: offer.run, offer: offer.token, room: room, lease: lease, code: code, in: self.engine), permit
        )
    }

    // MARK: Attempts

    /// Nil if the run needs no attempt, or has another one. A repeat with the same slot gets the same attempt.
    func claim(_ dispatch: Int, in slot: Slot, isClosing: Bool = false, holding permit: Permits.Permit? = nil)
        async throws -> Launch?
    {
        let token = slot.claim.token
        let host = slot.claim.host
        let node = slot.claim.node
        let command: RunActor.Command =
            isClosing
            ? .claimClosing(dispatch: dispatch, token: token, host: host, node: node)
            : .claim(dispatch: dispatch, token: token, host: host, node: node, code: slot.claim.code)
        let (verdict, lines): (RunActor.Verdict, _) = try await self.engine.actors.persistent.call(
            run: slot.run, command, holding: permit)
        guard case .accepted = verdict, let definition = lines.first else { return nil }
        return Launch(definition: try JSON.decode(from: definition), snapshot: Array(lines.dropFirst()))
    }

    /// Executes the run in a task of its own, once `launch` has claimed it.
    func execute(in slot: Slot, _ launch: @escaping @Sendable () async throws -> Launch?) {
        self.engine.tasks.spawn { await self.attempt(in: slot, on: slot.lease?.channel, launch) }
    }

    /// Returns when the attempt has ended.
    private func attempt(in slot: Slot, on channel: WorkerChannel?, _ launch: () async throws -> Launch?) async {
        let actors = self.engine.actors.persistent
        var release = RunActor.Release?.some(.interrupted)
        let room = ValueRoom(bytes: self.engine.settings.keptValueBytes)
        do {
            guard let launch = try await launch(),
                let history = try await actors.history(of: slot.run, startingWith: launch.snapshot, within: room),
                history.record.open?.claim?.token == slot.claim.token
            else { return }
            let attempt = Attempt(history: history, slot: slot, engine: self.engine, room: room)
            let loaded = Result { try self.engine.catalog.load(launch.definition) }
            if let agent = try? loaded.get() {
                let style = launch.definition.kind == WorkerRegistry.kind ? .chats : agent.exchangeStyle
                SessionRun(attempt).note {
                    $0.style = style
                    $0.checksInput = agent.checksInput
                    $0.hasWorkspace = agent.hasWorkspace
                }
            } else {
                // A definition that this node cannot load may have input guardrails.
                SessionRun(attempt).note { $0.checksInput = launch.definition.kind == "Agent" }
            }
            let function: @Sendable (RunContext) async throws -> JSONValue = { run in
                let agent = try loaded.get()
                try await BaseStart(of: attempt, executing: agent)?.perform()
                guard let channel else { return try await agent.function(run, attempt) }
                return try await WorkerExecution(run, of: attempt, contract: agent.contract, channel: channel).output()
            }
            let version = self.engine.release(of: history.record)
            release = try await Secrets.within(version) { try await attempt.run(function) }
        } catch {
            guard !Task.isCancelled else { return }
            self.engine.logger.warning(
                "an attempt ended early", metadata: ["run": "\(slot.run)", "reason": "\(error)"])
        }
        // If this is lost, the run's leader finds the attempt missing.
        guard let release else { return }
        let command = RunActor.Command.release(token: slot.claim.token, release)
        _ = try? await self.engine.actors.call(SystemPath.run(slot.run), command, as: Ignored.self)
    }
}

/// What an attempt begins with.
struct Launch: Sendable {
    var definition: StoredAgent
    /// See `ActorTurn.snapshot`. If it is empty, the attempt reads the run.
    var snapshot: [[UInt8]]
}
