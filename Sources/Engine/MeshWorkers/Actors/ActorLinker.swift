internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import Synchronization

/// Keeps one activation linked to the right worker.
///
/// A free worker of this node is linked at once. Only the wait for a worker, and a pipe to another node, take a task.
struct ActorLinker: Sendable {
    enum Choice {
        case stay
        case move(ActorRoute)
        /// The activation should end, and be placed on the node of its next worker.
        case leave
        /// No attached worker can run the turn.
        case postpone
    }

    /// The outcome of one try to get a worker.
    enum Finding: Sendable {
        /// A slot of this connection is taken.
        indirect case local(connection: Int, ActorRoute)
        indirect case piped(ActorLink)
        case nothing
    }

    enum Progress { case linked, searching, failed }

    /// A busy actor does not compare all workers before each turn.
    private static let choiceLasts = Duration.milliseconds(500)
    /// The worker's node may refuse to host the actor, so a pipe is not given up more often than this.
    private static let pipeLasts = Duration.seconds(10)
    private static let searchPause = Duration.milliseconds(100)

    let actor: ServedActor
    let hub: WorkerHub
    private let path: ActorPath
    var link: ActorLink?
    /// Counts the tries, so that the frames of an earlier link can be told apart.
    private var number = 0
    /// Waits for a worker or serves a pipe. It may still be closing an earlier pipe.
    private var task: Task<Void, Never>?
    private var searchDeadline: ContinuousClock.Instant?
    private var linkedAt = ContinuousClock.now
    /// When the worker was last found to be the right one, and the version of the roster then.
    private var chosen = (at: ContinuousClock.now, roster: 0)

    init(for path: ActorPath, _ actor: ServedActor, hub: WorkerHub) {
        self.path = path
        self.actor = actor
        self.hub = hub
    }

    var isSearching: Bool { self.searchDeadline != nil }

    var isReplaced: Bool { self.actor.isReplaced(at: self.path, in: self.hub) }

    /// Of a turn in the linked worker.
    var timeout: Duration? { self.link?.code?.timeout.map { .milliseconds($0) } }

    func isCurrent(_ number: Int) -> Bool { self.link != nil && self.number == number }

    // MARK: Choosing

    func route(for order: TurnOrder) -> ActorRoute {
        var route = self.actor.anyWorker
        route.need = self.actor.need(of: order)
        route.suspicion = self.hub.state.withLock { $0.actorRouter.suspicion(of: order.envelope.message.id) }
        return route
    }

    /// Whether the worker may get such a turn before it has answered the earlier ones.
    func allowsAhead(_ wanted: ActorRoute) -> Bool {
        self.link?.code?.methods != nil && self.link?.suspicion == 0 && self.isUsable(for: wanted) && self.isChosen
            && self.link?.gate.isContended == false
    }

    func lane(of order: TurnOrder) -> TurnLane.Key {
        let message = order.envelope.message
        return TurnLane.Key(
            actor: self.actor.spec.name, need: self.actor.need(of: order),
            isCall: order.envelope.kind == .ask && message.deadline != nil,
            isRetry: self.hub.state.withLock { $0.actorRouter.hasTimedOut(message.id) },
            timeout: self.timeout)
    }

    /// Whether a turn that waits for room should go to another worker. All of them ask at once, so each draws a lot.
    func leavesBacklog(for wanted: ActorRoute) -> Bool {
        let workers = self.hub.state.withLock { $0.table.all }
        let excess = ActorRouter.excess(
            of: self.link?.instance, for: wanted, versions: self.actor.spec.versions, among: workers)
        return Double.random(in: 0..<1) < excess
    }

    private func isUsable(for wanted: ActorRoute) -> Bool {
        self.link != nil && wanted.suspicion == 0 && wanted.need.isMet(by: self.link?.code)
    }

    private var isChosen: Bool {
        self.chosen.roster == self.hub.rosterChanges.version && .now - self.chosen.at < Self.choiceLasts
    }

    /// The leader knows neither needs nor suspects when it places an actor, so a move for one of these takes a pipe.
    mutating func choose(for wanted: ActorRoute, mayLeave: Bool) -> Choice {
        let isUsable = self.isUsable(for: wanted)
        guard !isUsable || !self.isChosen else { return .stay }
        let roster = self.hub.rosterChanges.version
        let route = self.hub.route(
            wanted, versions: self.actor.spec.versions, from: isUsable ? self.link?.instance : nil)
        let isServed = self.hub.hasWorker(for: route)
        guard isUsable, let link = self.link else { return isServed ? .move(route) : .postpone }
        let stays = route.instance == link.instance || !isServed
        // Only a class with methods has all that it knows in its state.
        let isTiredOfPipe = link.isPiped && link.code?.methods != nil && .now - self.linkedAt > Self.pipeLasts
        if mayLeave, isServed, !stays || isTiredOfPipe, !self.hub.hasLocalWorker(for: route) { return .leave }
        guard stays else { return .move(route) }
        self.chosen = (.now, roster)
        return .stay
    }

    func postponement(for route: ActorRoute) -> TurnFailure {
        let reason =
            switch route.need {
            case _ where route.suspicion > 0 && self.hub.hasWorker(for: route):
                "its message may crash workers, and waits until it can run apart from other such messages"
            case .method(let name): "no attached worker of the actor \(route.name) has the method '\(name)'"
            case .browserMethod(let name): "no attached worker of the actor \(route.name) opens '\(name)' to browsers"
            case .methods: "no attached worker of the actor \(route.name) has methods"
            case .nothing: "no worker serves the actor \(route.name)"
            }
        return .refused(MeshError(.unavailable, reason, hint: "'meshnode workers' lists the workers"), as: .postponed)
    }

    // MARK: Linking

    /// Activates the actor in a worker. The choice is made again whenever the workers change meanwhile.
    mutating func search(
        for wanted: ActorRoute, first: ActorRoute? = nil, within limit: Duration, in runner: WorkerRunner
    ) -> Progress {
        self.unlink()
        // Its leader keeps an actor that has no worker, at no cost.
        guard self.hub.hasWorker(for: wanted) else { return .failed }
        let (hub, deadline, roster) = (self.hub, ContinuousClock.now + limit, self.hub.rosterChanges.version)
        let route = first ?? hub.route(wanted, versions: self.actor.spec.versions, from: nil)
        let target = WorkerTarget.actorRoute(route)
        self.number += 1
        (self.searchDeadline, self.chosen) = (deadline, (.now, roster))
        if self.task == nil, let connection = hub.state.withLock({ $0.table.takeLocal(target) }) {
            return self.take(.local(connection: connection, route), for: wanted, in: runner)
        }
        self.task = Task {
            [earlier = self.task, served = self.actor, path = self.path, receiver = self.receiver(runner)] in
            func keepsWaiting(after waited: Duration) -> Bool {
                .now < deadline && hub.rosterChanges.version == roster && !served.isReplaced(at: path, in: hub)
                    && (route.instance == nil || waited < .seconds(1))
            }
            await earlier?.value
            do {
                try await hub.withChannel(
                    to: target, keepsWaiting: keepsWaiting,
                    local: { runner.post(.found(.local(connection: $0, route))) },
                    { channel in
                        let gate = hub.gate(ofRemote: channel.instance)
                        let relaysPings = hub.mesh.supports(.currentFormats)
                        await ActorLink.relay(
                            route, through: channel, behind: gate, relaysPings: relaysPings, to: receiver
                        ) {
                            runner.post(.found(.piped($0)))
                        }
                    })
            } catch { Self.searchAgain(in: runner) }
        }
        return .searching
    }

    mutating func take(_ finding: Finding, for wanted: ActorRoute, in runner: WorkerRunner) -> Progress {
        switch finding {
        case .local(let connection, let route):
            self.task = nil
            guard let slot = self.hub.openSlot(on: connection, for: .actorRoute(route), to: self.receiver(runner))
            else {
                Self.searchAgain(in: runner)
                return .searching
            }
            return self.activate(through: ActorLink(route, through: slot))
        case .piped(let link): return self.activate(through: link)
        case .nothing:
            self.task = nil
            guard let deadline = self.searchDeadline.take(), .now < deadline, !self.hub.mesh.isDraining,
                !self.isReplaced
            else {
                return .failed
            }
            return self.search(for: wanted, within: deadline - .now, in: runner)
        }
    }

    /// Gives back what a search has found too late.
    func discard(_ finding: Finding) {
        switch finding {
        case .local(let connection, let route):
            self.hub.change { $0.release(.local(connection: connection), of: .actorRoute(route)) }
        case .piped(let link): link.close()
        case .nothing: break
        }
    }

    private static func searchAgain(in runner: WorkerRunner) {
        Alarm.set(within: Self.searchPause) { runner.post(.found(.nothing)) }
    }

    private func receiver(_ runner: WorkerRunner) -> ActorLink.Receiver {
        { [number] in runner.post(.received($0, link: number)) }
    }

    private mutating func activate(through link: ActorLink) -> Progress {
        (self.link, self.searchDeadline, self.linkedAt) = (link, nil, .now)
        self.hub.state.withLock { $0.actorWorkers[self.path] = link.instance }
        let frame = self.actor.activateFrame(
            self.path, in: link.code, hasLives: self.hub.mesh.supports(.currentFormats))
        self.link?.send(frame)
        return .linked
    }

    mutating func unlink() {
        guard let link = self.link.take() else { return }
        self.hub.state.withLock { $0.actorWorkers[self.path] = nil }
        link.close()
    }

    /// A suspect's link keeps other suspects from its worker, so it lasts for one turn.
    mutating func releaseSuspect() {
        if self.link?.suspicion != 0 { self.unlink() }
    }

    /// Calls `done` once the worker's node has been told to stop the activation.
    mutating func close(then done: @escaping @Sendable () -> Void) {
        if self.searchDeadline.take() != nil { self.task?.cancel() }
        self.unlink()
        guard let task = self.task.take() else { return done() }
        Task {
            await task.value
            done()
        }
    }
}
