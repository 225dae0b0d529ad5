internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import Synchronization

/// Runs the turns of actors in workers.
struct WorkerActors: ActorHandlers {
    /// Less than the time after which the leader gives up on a host that starts a handler.
    private static let waitMax = Duration.seconds(30)

    let hub: WorkerHub

    func withHandler(
        for path: ActorPath, definition: ActorDefinition, _ turns: (any ActorHandler) async -> Void
    ) async throws(HandlerStartError) {
        guard let spec = self.hub.spec(of: definition) else { throw HandlerStartError("no worker has defined \(path)") }
        let activation = WorkerActivation(of: path, spec, definition, hub: self.hub)
        guard await activation.link(by: activation.anyWorker, within: Self.waitMax) != nil else {
            throw HandlerStartError(
                "no worker serves the actor \(spec.name)", hint: "start one; 'meshnode workers' lists them")
        }
        await turns(activation)
        await activation.unlink()
    }
}

/// One activation of an actor. Between two turns it may move to another worker, which then gets the state.
private final class WorkerActivation: ActorHandler {
    private struct State {
        var link: ActorLink?
        /// The state that the worker has, by the bytes of its keys; nil if that is not known.
        var known: [[UInt8]: [UInt8]]?
        /// When the worker was last found to be the right one, and the version of the roster then.
        var chosen = (at: ContinuousClock.now, roster: 0)
    }

    /// A busy actor does not compare all workers before each turn.
    private static let choiceLasts = Duration.milliseconds(500)
    /// After this wait for a worker, the message goes back to its mailbox, where it can expire or be skipped.
    private static let waitMax = Duration.seconds(5)

    let anyWorker: ActorRoute
    private let path: ActorPath
    private let spec: WorkerActorSpec
    private let retry: RetryPolicy?
    private let hub: WorkerHub
    private let state = Mutex(State())
    private let ended = MessageQueue()

    init(of path: ActorPath, _ spec: WorkerActorSpec, _ definition: ActorDefinition, hub: WorkerHub) {
        self.anyWorker = ActorRoute(to: spec, at: definition.path)
        self.path = path
        self.spec = spec
        self.retry = definition.retry
        self.hub = hub
    }

    func untilGone() async { _ = try? await self.ended.receive() }

    // MARK: The worker

    /// Activates the actor in a worker. The choice is made again whenever the workers change meanwhile.
    func link(by wanted: ActorRoute, first: ActorRoute? = nil, within limit: Duration) async -> ActorLink? {
        let (hub, versions, deadline) = (self.hub, self.spec.versions, ContinuousClock.now + limit)
        var first = first
        repeat {
            let roster = hub.rosterChanges.version
            let route = first.take() ?? hub.route(wanted, versions: versions, from: nil)
            let link = ActorLink(route) { [ended] in ended.finish() }
            let isOpen = await link.open(self.path, versions: versions, in: hub) { waited in
                .now < deadline && hub.rosterChanges.version == roster
                    && (route.instance == nil || waited < .seconds(1))
            }
            if isOpen {
                self.state.withLock { $0 = State(link: link, chosen: (.now, roster)) }
                return link
            }
        } while await Self.mayTryAgain(before: deadline) && !hub.mesh.isDraining
        return nil
    }

    private static func mayTryAgain(before deadline: ContinuousClock.Instant) async -> Bool {
        guard .now < deadline else { return false }
        return (try? await Task.sleep(for: .milliseconds(100))) != nil
    }

    func unlink() async { await self.state.withLock { $0.link.take() }?.close() }

    private func link(for envelope: Envelope) async throws(TurnFailure) -> ActorLink {
        let (link, chosen) = self.state.withLock { ($0.link, $0.chosen) }
        guard self.hub.knowsActorMethods else {
            guard let link else { throw .gone("its worker has stopped it") }
            return link
        }
        var wanted = self.anyWorker
        wanted.need = ActorRoute.Need(envelope, to: self.spec)
        wanted.suspicion = self.hub.state.withLock { $0.actorRouter.suspicion(of: envelope.message.id) }
        let roster = self.hub.rosterChanges.version
        let usable = wanted.suspicion == 0 && wanted.need.isMet(by: link?.code) ? link : nil
        if let usable, chosen.roster == roster, .now - chosen.at < Self.choiceLasts { return usable }
        let route = self.hub.route(wanted, versions: self.spec.versions, from: usable?.instance)
        let isServed = self.hub.hasWorker(for: route)
        if let usable, route.instance == usable.instance || !isServed {
            self.state.withLock { $0.chosen = (.now, roster) }
            return usable
        }
        guard isServed else { throw self.postponement(for: wanted) }
        await self.unlink()
        guard let next = await self.link(by: wanted, first: route, within: Self.waitMax) else {
            throw self.postponement(for: wanted)
        }
        // Its caller may have been told meanwhile that the time is over.
        guard !envelope.message.isExpired(at: systemWallClock()) else {
            if wanted.suspicion > 0 { await self.unlink() }
            throw self.postponement(for: wanted)
        }
        return next
    }

    private func postponement(for route: ActorRoute) -> TurnFailure {
        let reason =
            switch route.need {
            case _ where route.suspicion > 0 && self.hub.hasWorker(for: route):
                "its message may crash workers, and waits until it can run apart from other such messages"
            case .method(let name): "no attached worker of the actor \(route.name) has the method '\(name)'"
            case .methods: "no attached worker of the actor \(route.name) has methods"
            case .nothing: "no worker serves the actor \(route.name)"
            }
        return .refused(MeshError(.unavailable, reason, hint: "'meshnode workers' lists the workers"), as: .postponed)
    }

    // MARK: Turns

    func handle(_ envelope: Envelope, path: ActorPath, state: inout ActorState) async throws(TurnFailure) -> TurnAnswer
    {
        try await self.handle(envelope, as: nil, path: path, state: &state)
    }

    func handle(
        _ envelope: Envelope, as messageTry: MessageTry?, path: ActorPath, state: inout ActorState
    ) async throws(TurnFailure) -> TurnAnswer {
        let link = try await self.link(for: envelope)
        var values = state.keys(prefix: "").reduce(into: [[UInt8]: [UInt8]]()) { $0[Array($1.utf8)] = state[$1] }
        let isKnown = self.state.withLock { exchange(&$0.known, with: values) } == values
        let frame: [UInt8]
        do {
            frame = try await link.exchange(self.frame(for: envelope, as: messageTry, state: isKnown ? nil : state))
        } catch {
            throw self.failure(error, of: envelope.message.id, mayRepeat: messageTry != nil, on: link)
        }
        self.hub.state.withLock { $0.actorRouter.clear(envelope.message.id) }
        // The link keeps other suspects from its worker.
        if link.route.suspicion > 0 { await self.unlink() }
        let (answer, turn): (WorkerAnswer, TurnAnswer)
        do throws(TurnFailure) {
            // An older worker beside a newer one keeps the rules that its code was written for.
            let retry = link.code?.isTransactional == true ? self.retry : nil
            answer = try WorkerAnswer(frame, to: envelope.message.id, retry: retry)
            turn = try self.permittedTurn(of: answer, to: envelope.message.id)
        } catch {
            if case .refused(_, as: .invalidResult?) = error { self.state.withLock { $0.known = nil } }
            throw error
        }
        for (key, value) in answer.changes { (state[key], values[Array(key.utf8)]) = (value, value) }
        self.state.withLock { $0.known = values }
        return turn
    }

    private func frame(for envelope: Envelope, as messageTry: MessageTry?, state: ActorState?) -> [UInt8] {
        var turn = Array(#"{"type":"turn","message":"#.utf8)
        turn += ExecLine.request(envelope, path: self.path, state: nil).dropLast()
        if let messageTry { turn += #","try":"\#(messageTry)""#.utf8 }
        if let state {
            let members = state.keys(prefix: "").compactMap { key -> [UInt8]? in
                guard let value = state[key], isJSON(value) else { return nil }
                return JSON.encode(key) + [UInt8(ascii: ":")] + value
            }
            turn += #","state":{"#.utf8
            turn += members.joined(separator: [UInt8(ascii: ",")]).map { $0 == 0x0A ? 0x20 : $0 } + [UInt8(ascii: "}")]
        }
        return turn + [UInt8(ascii: "}")]
    }

    /// A worker's death counts against a message only if no other turn or suspect can have caused it.
    private func failure(_ loss: ActorLink.Loss, of message: MessageID, mayRepeat: Bool, on link: ActorLink)
        -> TurnFailure
    {
        switch loss {
        case .stopped: return .gone("its worker has stopped it")
        case .crashed(let reason): return .crashed(reason)
        case .timedOut(let limit): return .crashed("its turn took longer than its timeout of \(limit)", as: .timeout)
        case .frozen: return .interrupted
        case .disconnected(let wasAlone):
            guard mayRepeat, !wasAlone, link.route.suspicion < AgentRoute.suspicionMax, !Task.isCancelled else {
                return .crashed("its worker disconnected")
            }
            self.hub.state.withLock { $0.actorRouter.suspect(message) }
            return .interrupted
        }
    }

    /// The answer's turn with the starts of its runs, if the worker has the rights for all of it.
    private func permittedTurn(of answer: WorkerAnswer, to message: MessageID) throws(TurnFailure) -> TurnAnswer {
        func refusal(_ message: String) -> TurnFailure {
            .refused(MeshError(.handlerFailed, message, accepted: .yes), as: .invalidResult)
        }
        var turn = answer.turn
        if answer.isRestricted, let sending = turn.sendings.first(where: \.path.isReserved) {
            throw refusal("only an admin's worker may send to \(sending.path)")
        }
        if let sending = turn.sendings.first(where: { !self.reaches($0.path) }) {
            throw refusal("the namespace of \(self.path) has no actor at \(sending.path)")
        }
        guard let starts = answer.starts else { return turn }
        guard self.hub.knowsActorMethods else { throw refusal("a turn can start a run once all members are upgraded") }
        let origin = TurnStarts.Origin(message: message, key: answer.key)
        turn.sendings += try TurnStarts.sendings(starts, of: origin, at: self.path)
        return turn
    }

    private func reaches(_ path: ActorPath) -> Bool {
        guard let namespace = self.spec.namespace else { return true }
        return self.hub.mesh.allDefinitions.resolve(path)?.definition.flatMap(self.hub.spec)?.namespace == namespace
    }
}
