internal import DequeModule
internal import MeshAPI
internal import MeshCore
internal import Synchronization

/// Drives the `TurnWindow` of one worker: pings the worker, and passes the window's news to the activations.
final class TurnGate: Sendable {
    /// Why a turn whose time is over has no answer.
    enum Standing {
        case begun(ContinuousClock.Instant)
        /// It is the only turn that can be blocking the worker.
        case blocking
        /// It is one of several that can.
        case suspect
        /// The worker had fallen silent before it got the turn.
        case unread
    }

    private struct State {
        var window = TurnWindow()
        /// Those of the waiting turns.
        var runners: [Int: WorkerRunner] = [:]
        /// One thread at a time delivers these, since an activation may answer with a call that brings further news.
        var news: Deque<(runner: WorkerRunner, input: WorkerActivation.Input)> = []
        var owesPing = false
        var isDelivering = false
        var hasAlarm = false
    }

    let pings = WorkerPings()
    private let state = Mutex(State())

    /// - Parameter threaded: see `WorkerHello.threaded`.
    func attach(_ socket: (any WorkerSocket)?, threaded: [String: [String]]) {
        self.pings.attach(socket)
        self.state.withLock { $0.window.threaded = threaded }
    }

    var isContended: Bool { self.state.withLock { $0.window.waitingCount > 0 } }

    /// The runner gets `.window` inputs for a turn that is not admitted at once. Each ticket needs an `end`.
    func ask(for lane: TurnLane.Key, until deadline: ContinuousClock.Instant?, by runner: WorkerRunner)
        -> (ticket: Int, isAdmitted: Bool)
    {
        self.change { state, effects in
            let answer = state.window.ask(for: lane, until: deadline, at: .now, into: &effects)
            if !answer.isAdmitted { state.runners[answer.ticket] = runner }
            return answer
        }
    }

    func end(_ ticket: Int, as end: TurnWindow.End) {
        self.change { state, effects in
            state.runners[ticket] = nil
            state.window.end(ticket, as: end, at: .now, into: &effects)
        }
    }

    func reconsider() { self.change { state, effects in state.window.reconsider(into: &effects) } }

    func standing(of ticket: Int, sent: ContinuousClock.Instant) -> Standing {
        self.state.withLock { state in
            if let begun = state.window.begun(ticket) { return .begun(begun) }
            if let since = self.pings.silentSince, since < sent { return .unread }
            return state.window.unbegunCount > 1 ? .suspect : .blocking
        }
    }

    private func change<Value: Sendable>(_ body: (inout State, inout TurnWindow.Effects) -> Value) -> Value {
        let (value, setsAlarm, delivers) = self.state.withLock { state in
            var effects = TurnWindow.Effects()
            let value = body(&state, &effects)
            for (ticket, news) in effects.news {
                if let runner = state.runners[ticket] { state.news.append((runner, .window(news, ticket: ticket))) }
            }
            if effects.pings { state.owesPing = true }
            let setsAlarm = !state.hasAlarm && state.window.needsTicks
            let delivers = !state.isDelivering && (state.owesPing || !state.news.isEmpty)
            if setsAlarm { state.hasAlarm = true }
            if delivers { state.isDelivering = true }
            return (value, setsAlarm, delivers)
        }
        if setsAlarm { Alarm.set(within: TurnWindow.pingAfter) { [weak self] in self?.tick() } }
        if delivers { self.deliver() }
        return value
    }

    private func tick() {
        self.change { state, effects in
            state.hasAlarm = false
            state.window.tick(at: .now, into: &effects)
        }
    }

    /// The ping goes last, behind the turns that it is about.
    private func deliver() {
        var isDone = false
        while !isDone {
            while let (runner, input) = self.state.withLock({ $0.news.popFirst() }) { runner.post(input) }
            var pings = false
            self.state.withLock { state in
                guard state.news.isEmpty else { return }
                pings = exchange(&state.owesPing, with: false)
                (state.isDelivering, isDone) = (false, true)
            }
            if pings { self.ping() }
        }
    }

    private func ping() {
        self.pings.ping { [weak self] in
            self?.change { state, effects in state.window.ponged(at: .now, into: &effects) }
        }
    }
}
