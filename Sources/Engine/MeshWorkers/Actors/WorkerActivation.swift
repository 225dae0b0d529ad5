internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import Synchronization

/// One activation of an actor: its state, and the turns that its worker has yet to answer.
///
/// Between two turns it may move to another worker, which then gets the state. `WorkerRunner` serializes its inputs.
struct WorkerActivation: Sendable {
    enum Input: Sendable {
        case start
        case command(TurnCommand)
        /// A search has ended.
        case found(ActorLinker.Finding)
        /// From the link with this number. Nil is its end.
        case received(ScannedFrame?, link: Int)
        /// About the turn that waits for room in its worker.
        case window(TurnWindow.News, ticket: Int)
        case alarm
    }

    private enum Phase {
        case starting, up
        /// It begins no further turn.
        case gone
        case ended
    }

    /// Less than the time after which the leader gives up on a host that starts a handler.
    private static let startMax = Duration.seconds(30)
    /// After this wait for a worker, the message goes back to its mailbox, where it can expire or be skipped.
    private static let waitMax = Duration.seconds(5)
    /// All activations share the timers of these two periods.
    private static let alarms = (near: Duration.milliseconds(20), far: Duration.seconds(1))

    private let host: any TurnHost
    private var linker: ActorLinker
    private var phase = Phase.starting
    private var state = ActorState()
    /// The worker's copy of the state is up to date.
    private var isStateKnown = false
    /// The oldest first. The worker has been given `sentCount` of them.
    private var turns: [TurnOrder] = []
    private var sentCount = 0
    /// Of the oldest turn, unless that was sent ahead.
    private var ticket: TurnTicket?
    /// When the oldest turn was sent or has begun, or the one before it was answered.
    private var began = ContinuousClock.now
    private var hasRunTurn = false
    /// The actor's version before this worker's first write, which also carries the effects of a class's start hooks.
    private var firstVersion: UInt64?
    private var hasAlarm = false
    private var reads = OpenReads()

    init(of path: ActorPath, _ actor: ServedActor, hub: WorkerHub, host: any TurnHost) {
        self.host = host
        self.linker = ActorLinker(for: path, actor, hub: hub)
    }

    private var actor: ServedActor { self.linker.actor }
    private var hub: WorkerHub { self.linker.hub }

    mutating func step(_ input: Input, in runner: WorkerRunner) {
        switch input {
        case .found(let finding) where !self.linker.isSearching: self.linker.discard(finding)
        case _ where self.phase == .ended: break
        case .start: self.follow(self.linker.search(for: self.wanted, within: Self.startMax, in: runner), in: runner)
        case .command(.run(let order, let state)):
            if let state { self.load(state, at: order.version) }
            self.turns.append(order)
        case .command(.page(let page)): self.perform(self.reads.take(page))
        case .command(.end): self.end(nil)
        case .found(let finding): self.follow(self.linker.take(finding, for: self.wanted, in: runner), in: runner)
        case .received(let frame, let link): if self.linker.isCurrent(link) { self.received(frame) }
        case .window(let news, let ticket): if self.ticket?.number == ticket, self.isWaiting { self.take(news) }
        case .alarm:
            self.hasAlarm = false
            self.checkTimeout()
        }
    }

    /// A new leader sends the state again. If the first write was lost with the old one, the start hooks must run again.
    private mutating func load(_ state: ActorState, at version: UInt64) {
        self.isStateKnown = self.isStateKnown && state.hasValues(of: self.state)
        self.state = state
        if let first = self.firstVersion, version <= first { self.linker.unlink() }
    }

    private mutating func end(_ error: HandlerStartError?) {
        self.endTicket(as: .withdrawn)
        (self.phase, self.state, self.turns, self.sentCount) = (.ended, ActorState(), [], 0)
        self.reads.endTurn()
        self.linker.close { [host] in host.ended(error) }
    }

    private mutating func noteGone() {
        guard self.phase == .up else { return }
        self.phase = .gone
        self.host.gone()
    }

    // MARK: Sending

    /// Gives the worker the turns that it may have now.
    mutating func sendTurns(in runner: WorkerRunner) {
        self.linker.link?.flush()
        if self.isWaiting, self.phase != .up || self.linker.link == nil { self.stopWaiting() }
        while self.sentCount == 0, self.phase == .up, let order = self.turns.first, self.actor.isClosed(to: order) {
            self.finish(.failure(.closedToBrowsers(order.path)))
        }
        if self.sentCount == 0, !self.turns.isEmpty, !self.linker.isSearching, !self.isWaiting {
            self.begin(in: runner)
        }
        while self.sentCount > 0, self.sentCount < self.turns.count, self.phase == .up,
            self.linker.allowsAhead(self.linker.route(for: self.turns[self.sentCount]))
        {
            self.sendNext()
        }
        self.setAlarm(in: runner)
    }

    /// The workers that may run the oldest turn.
    private var wanted: ActorRoute { self.turns.first.map(self.linker.route) ?? self.actor.anyWorker }

    private mutating func begin(in runner: WorkerRunner) {
        self.began = .now
        guard self.phase == .up else { return self.finish(.failure(.gone("its worker has stopped it"))) }
        let wanted = self.wanted
        switch self.linker.choose(for: wanted, mayLeave: self.hasRunTurn) {
        case .stay: self.askForRoom(in: runner)
        case .leave: self.finish(.failure(.gone("its worker is on another node")))
        case .postpone: self.follow(.failed, in: runner)
        case .move(let route):
            self.follow(self.linker.search(for: wanted, first: route, within: Self.waitMax, in: runner), in: runner)
        }
    }

    private mutating func follow(_ progress: ActorLinker.Progress, in runner: WorkerRunner) {
        switch progress {
        case .searching: break
        case .failed where self.phase == .starting && self.linker.isReplaced: self.end(nil)
        case .failed where self.phase == .starting:
            self.end(
                HandlerStartError(
                    "no worker serves the actor \(self.actor.spec.name)",
                    hint: "start one; 'meshnode workers' lists them", isShortage: true))
        case .failed: self.finish(.failure(self.linker.postponement(for: self.wanted)))
        case .linked where self.phase == .starting:
            self.phase = .up
            self.host.started()
        case .linked:
            (self.isStateKnown, self.firstVersion) = (false, nil)
            // Its caller may have been told meanwhile that the time is over.
            guard self.turns[0].envelope.message.isExpired(at: systemWallClock()) else {
                return self.askForRoom(in: runner)
            }
            self.linker.releaseSuspect()
            self.follow(.failed, in: runner)
        }
    }

    // MARK: The worker's window

    private var isWaiting: Bool { self.ticket?.isAdmitted == false }

    private mutating func askForRoom(in runner: WorkerRunner) {
        guard let gate = self.linker.link?.gate else { return }
        self.ticket = TurnTicket(for: self.turns[0], in: self.linker.lane(of: self.turns[0]), at: gate, by: runner)
        if !self.isWaiting { self.sendNext() }
    }

    private mutating func take(_ news: TurnWindow.News) {
        guard self.phase == .up, let link = self.linker.link else { return self.stopWaiting() }
        switch news {
        case .admitted:
            self.ticket?.isAdmitted = true
            if self.ticket?.isReported == true { self.host.waits(because: nil) }
            self.sendNext()
        case .delayed(let count):
            guard self.hub.mesh.supports(.currentFormats) else { return }
            self.ticket?.isReported = true
            self.host.waits(because: "its worker \(link.instance) has a backlog of \(counted(count, "turn"))")
        case .expired:
            self.linker.releaseSuspect()
            let reason = "its worker \(link.instance) has a backlog of turns"
            let error = MeshError(.deadlineExceeded, reason, hint: "start more workers, or send less")
            self.finish(.failure(.refused(error, as: .postponed)))
        case .reconsider: if self.linker.leavesBacklog(for: self.wanted) { self.stopWaiting() }
        }
    }

    /// The leader places the actor again. It would not repeat an ephemeral message that was interrupted.
    private mutating func stopWaiting() {
        let isEphemeral = self.turns[0].isEphemeral && !self.turns[0].isRead
        self.noteGone()
        self.finish(.failure(isEphemeral ? .gone("its worker has stopped it") : .interrupted))
        self.turns = []
    }

    private mutating func endTicket(as end: TurnWindow.End) { self.ticket.take()?.end(as: end) }

    /// A turn's time counts from when the worker began it.
    private mutating func checkTimeout() {
        guard let limit = self.timeout, .now - self.began >= limit else { return }
        switch self.ticket.map({ $0.gate.standing(of: $0.number, sent: self.began) }) {
        case .begun(let time)? where .now - time < limit: self.began = time
        case .unread?: self.lose(.frozen)
        case .suspect? where self.linker.link?.suspicion != AgentRoute.suspicionMax:
            self.hub.suspect(self.turns[0].envelope.message.id)
            self.lose(.frozen)
        default:
            self.hub.state.withLock { $0.actorRouter.noteTimeout(of: self.turns[0].envelope.message.id) }
            self.endTicket(as: .timedOut)
            self.lose(.timedOut(self.linker.timeout ?? limit))
        }
    }

    // MARK: Frames

    private mutating func sendNext() {
        let frame = self.actor.turnFrame(
            self.turns[self.sentCount], in: self.linker.link?.code, state: self.isStateKnown ? nil : self.state,
            isAhead: self.sentCount > 0, takesNotes: self.hub.mesh.supports(.currentFormats))
        if self.sentCount == 0 { self.began = .now }
        self.isStateKnown = true
        self.sentCount += 1
        self.linker.link?.send(frame)
    }

    /// Of the turn that the worker is in. Its wait for reads does not count.
    private var timeout: Duration? { self.sentCount == 0 ? nil : self.linker.timeout.map { $0 + self.reads.waited } }

    /// One alarm covers many turns.
    private mutating func setAlarm(in runner: WorkerRunner) {
        guard !self.hasAlarm else { return }
        let left = self.linker.link?.unsent.isEmpty == false ? .zero : self.timeout.map { self.began + $0 - .now }
        guard let left else { return }
        let period = left < Self.alarms.far ? Self.alarms.near : Self.alarms.far
        self.hasAlarm = true
        Alarm.set(within: period) { [weak runner] in runner?.post(.alarm) }
    }

    private mutating func received(_ frame: ScannedFrame?) {
        guard let frame else { return self.lose(.disconnected(wasAlone: false)) }
        if let farewell = frame.bytes.first.flatMap(ActorFarewell.init) {
            return self.lose(farewell == .frozen ? .frozen : .disconnected(wasAlone: true))
        }
        switch frame["type"].map(WorkerConnection.word) {
        case "answer" where self.sentCount > 0: self.answered(frame)
        case "answer": self.lose(.stopped)
        case "read": self.read(frame)
        case "drain": self.noteGone()
        case "stopped": self.lose(ActorLink.Loss(stopped: frame))
        default:
            let reason = "an actor takes only the frames 'answer', 'read' and 'stopped'"
            self.linker.link?.send(WorkerChannel.rejection(because: reason))
        }
    }

    private mutating func read(_ frame: ScannedFrame) {
        guard self.hub.mesh.supports(.currentFormats) else { return self.lose(.beforeGate) }
        let code = self.linker.link?.code
        let message = self.sentCount == 0 ? nil : self.actor.visibleID(of: self.turns[0], in: code)
        self.perform(self.reads.open(frame, in: code, during: message))
    }

    private mutating func perform(_ step: OpenReads.Step?) {
        switch step {
        case .ask(let read)?: self.host.read(read)
        case .answer(let frame)?: self.linker.link?.send(frame)
        case nil: break
        }
    }

    private mutating func answered(_ frame: ScannedFrame) {
        let (order, code) = (self.turns[0], self.linker.link?.code)
        self.hub.state.withLock { $0.actorRouter.clear(order.envelope.message.id) }
        if let pace = self.ticket?.pace(since: self.began, timeout: self.timeout) {
            self.endTicket(as: .answered(pace))
        }
        self.linker.releaseSuspect()
        do throws(TurnFailure) {
            // An older worker beside a newer one keeps the rules that its code was written for.
            let retry = code?.isTransactional == true ? self.actor.definition.retry : nil
            let answer = try WorkerAnswer(frame, to: self.actor.visibleID(of: order, in: code), retry: retry)
            var turn = try self.actor.permittedTurn(of: answer, to: order, in: code, hub: self.hub)
            try answer.apply(to: &self.state, in: &turn, hasLives: self.hub.mesh.supports(.currentFormats))
            // Its pieces count as turns, so the actor's version does not show whether a migration was committed.
            if case .migrates = turn.life, !order.isRead { self.firstVersion = self.firstVersion ?? .max }
            if self.firstVersion == nil, !order.isRead, code?.methods != nil {
                // An order does not count the turns that were still running before it.
                self.firstVersion = order.basis == .running ? .max : order.version
            }
            self.finish(.success(turn))
        } catch {
            if case .refused(_, as: .invalidResult?) = error { self.isStateKnown = false }
            // The worker restarts the instance, and the next write carries the effects of that hook.
            if case .refused(_, as: .fault?) = error { self.firstVersion = nil }
            self.finish(.failure(error))
        }
    }

    /// The host ends the activation if the outcome discards the turns behind this one.
    private mutating func finish(_ outcome: Result<TurnAnswer, TurnFailure>) {
        self.endTicket(as: .withdrawn)
        self.reads.endTurn()
        let order = self.turns.removeFirst()
        // An empty array keeps its capacity.
        if self.turns.isEmpty { self.turns = [] }
        self.sentCount = max(0, self.sentCount - 1)
        self.hasRunTurn = true
        let began = exchange(&self.began, with: .now)
        self.host.finished(order, outcome, state: &self.state, after: self.began - began)
    }

    private mutating func lose(_ loss: ActorLink.Loss) {
        let failure = self.sentCount > 0 ? self.failure(loss) : nil
        self.linker.unlink()
        self.noteGone()
        guard let failure else { return }
        self.finish(.failure(failure))
        (self.turns, self.sentCount) = ([], 0)
    }

    /// A worker's death counts against a message only if no other turn or suspect can have caused it.
    private func failure(_ loss: ActorLink.Loss) -> TurnFailure {
        let given = self.sentCount - (self.linker.link?.unsent.count(where: WorkerSlot.isTurn) ?? 0)
        switch loss {
        case .timedOut(let limit): return .crashed("its turn took longer than its timeout of \(limit)", as: .timeout)
        case _ where given <= 0, .stopped: return .gone("its worker has stopped it")
        case .crashed(let reason): return .crashed(reason)
        case .frozen: return .interrupted
        case .beforeGate: return .refused(.awaitsUpgrade, as: .postponed)
        case .disconnected(let wasAlone):
            let order = self.turns[0]
            let mayRepeat = !order.isEphemeral || order.isRead
            // With turns ahead, the worker may have died in a later one before it had written this answer.
            let isInDoubt = !wasAlone || given > 1
            // A read has no second attempt, so blaming it at once would show a killed worker to its caller.
            guard mayRepeat, isInDoubt || order.isRead, self.linker.link?.suspicion != AgentRoute.suspicionMax else {
                return .crashed("its worker disconnected")
            }
            self.hub.suspect(order.envelope.message.id)
            return .interrupted
        }
    }
}
