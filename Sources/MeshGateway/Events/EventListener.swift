internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import NIOCore
internal import Synchronization

/// One request for an actor's events. It has no task: it writes when it gets pieces, or when its client confirms some.
final class EventListener: Sendable {
    /// The connection of a listener.
    struct Outlet: Sendable {
        var loop: any EventLoop
        /// A client that takes nothing for this long is disconnected.
        var timeout: Duration
        var isFull: @Sendable () -> Bool = { false }
        /// It must not call the listener.
        var write: @Sendable (EventPiece) -> Void
        var close: @Sendable (_ isBroken: Bool) -> Void
    }

    private enum Phase {
        /// The follower has its request.
        case waiting
        /// It asks for more once it has written its backlog.
        case catchingUp(EventPosition)
        case live
        /// Its backlog ends with an error.
        case ending
        case ended
    }

    private struct State {
        var phase = Phase.waiting
        var backlog: ArraySlice<EventPiece> = []
        var backlogBytes = 0
        var unconfirmed = 0
        var stalledSince: NIODeadline?
        var hasTimer = false
    }

    private enum Sequel {
        case nothing
        case resume(EventPosition)
        case close(isBroken: Bool)
    }

    /// A listener that is further behind is disconnected. It resumes from the rows.
    private static let backlogBytesMax = 4 << 20
    private static let retryPause = TimeAmount.milliseconds(250)

    let group: ListenerGroup
    /// The caller's, if it is limited to one.
    let namespace: String?
    private let isBrowser: Bool
    private let feed: ActorFeed
    private let outlet: Outlet
    /// Is given back when the follower has dropped the listener too.
    private let place: Permits.Permit
    private let state = Mutex(State())

    init(
        of feed: ActorFeed, in group: ListenerGroup, namespace: String?, isBrowser: Bool, outlet: Outlet,
        place: Permits.Permit
    ) {
        self.feed = feed
        self.group = group
        self.namespace = namespace
        self.isBrowser = isBrowser
        self.outlet = outlet
        self.place = place
    }

    /// Does nothing unless the listener is live.
    func broadcast(_ pieces: [EventPiece]) {
        self.update { if case .live = $0.phase { self.add(pieces, to: &$0) } }
    }

    /// The answer to its request. Without a position, it is live from now on.
    func tell(_ pieces: [EventPiece], resumeAfter position: EventPosition?) {
        self.update { state in
            guard case .waiting = state.phase else { return }
            state.phase = position.map(Phase.catchingUp) ?? .live
            self.add(pieces, to: &state)
        }
    }

    func end(with error: MeshError) {
        let pieces = EventPiece.pieces(of: self.isBrowser ? error.forBrowser : error)
        self.update { state in
            if case .ending = state.phase { return }
            state.phase = .ending
            self.add(pieces, to: &state)
        }
    }

    func confirm(pieces count: Int) { self.update { $0.unconfirmed -= min(count, $0.unconfirmed) } }

    func disconnect() {
        let wasOpen = self.state.withLock { state in
            defer { state = State(phase: .ended) }
            return if case .ended = state.phase { false } else { true }
        }
        if wasOpen { self.close(isBroken: true) }
    }

    private func close(isBroken: Bool) {
        self.feed.remove(self)
        self.outlet.close(isBroken)
    }

    private func hasRoom(_ state: State) -> Bool {
        state.unconfirmed < FrameExchange.unconfirmedMax && !self.outlet.isFull()
    }

    private func add(_ pieces: [EventPiece], to state: inout State) {
        for piece in pieces {
            if state.backlog.isEmpty, self.hasRoom(state) {
                self.outlet.write(piece)
                state.unconfirmed += 1
            } else {
                state.backlog.append(piece)
                state.backlogBytes += piece.text.count
            }
        }
    }

    private func update(_ change: (inout State) -> Void) {
        let sequel = self.state.withLock { state -> Sequel in
            if case .ended = state.phase { return .nothing }
            change(&state)
            if !state.backlog.isEmpty { self.writeBacklog(&state) }
            let sequel = state.backlog.isEmpty ? Self.sequelWithoutBacklog(&state) : self.sequelWithBacklog(&state)
            if case .close = sequel { state = State(phase: .ended) }
            return sequel
        }
        switch sequel {
        case .nothing: break
        case .resume(let position): self.feed.step(.resume(self, after: position))
        case .close(let isBroken): self.close(isBroken: isBroken)
        }
    }

    private func writeBacklog(_ state: inout State) {
        while self.hasRoom(state), var piece = state.backlog.popFirst() {
            while let next = state.backlog.first, piece.absorb(next) { state.backlog.removeFirst() }
            self.outlet.write(piece)
            state.backlogBytes -= piece.text.count
            state.unconfirmed += 1
            state.stalledSince = nil
        }
        // A slice keeps the pieces that it has dropped.
        if state.backlog.startIndex > state.backlog.count { state.backlog = Array(state.backlog)[...] }
    }

    private static func sequelWithoutBacklog(_ state: inout State) -> Sequel {
        switch state.phase {
        case .catchingUp(let position):
            state.phase = .waiting
            return .resume(position)
        case .ending: return .close(isBroken: false)
        case .waiting, .live, .ended: return .nothing
        }
    }

    /// The timer notices a client that has stopped, and a connection that has room again.
    private func sequelWithBacklog(_ state: inout State) -> Sequel {
        let since = state.stalledSince ?? .now()
        state.stalledSince = since
        guard state.backlogBytes <= Self.backlogBytesMax, NIODeadline.now() < since + TimeAmount(self.outlet.timeout)
        else {
            return .close(isBroken: true)
        }
        if !exchange(&state.hasTimer, with: true) {
            self.outlet.loop.scheduleTask(in: Self.retryPause) { self.update { $0.hasTimer = false } }
        }
        return .nothing
    }
}
