internal import MeshAPI
internal import Synchronization

/// Pings one worker for all who want to know that it has read what they have sent. One ping is under way at a time.
///
/// A worker of another node is pinged through any of the pipes that lead to it.
final class WorkerPings: Sendable {
    typealias Pong = @Sendable () -> Void

    private struct State {
        /// Nil if the worker is on another node, or does not answer pings.
        var socket: (any WorkerSocket)?
        var pipes: [ObjectIdentifier: MessageQueue] = [:]
        var waiting: [Pong] = []
        var open: (pongs: [Pong], pipe: ObjectIdentifier?)?
    }

    /// Stands in for the round trip of a ping that cannot be sent.
    private static let assumedRoundTrip = Duration.milliseconds(50)

    private let state = Mutex(State())

    var silentSince: ContinuousClock.Instant? { self.state.withLock { $0.socket }?.pulse.silentSince }

    func attach(_ socket: (any WorkerSocket)?) { self.state.withLock { $0.socket = socket } }

    func add(pipe: MessageQueue) { self.state.withLock { $0.pipes[ObjectIdentifier(pipe)] = pipe } }

    /// A ping that was in this pipe goes through another.
    func remove(pipe: MessageQueue) {
        self.state.withLock { state in
            state.pipes[ObjectIdentifier(pipe)] = nil
            guard state.open?.pipe == ObjectIdentifier(pipe) else { return }
            state.waiting += state.open.take()?.pongs ?? []
        }
        self.sendNext()
    }

    /// Calls `pong` when the worker has answered a ping that was sent after this call.
    func ping(then pong: @escaping Pong) {
        self.state.withLock { $0.waiting.append(pong) }
        self.sendNext()
    }

    func ponged(through pipe: MessageQueue? = nil) {
        let pongs = self.state.withLock { state in
            state.open?.pipe == pipe.map(ObjectIdentifier.init) ? state.open.take()?.pongs : nil
        }
        for pong in pongs ?? [] { pong() }
        self.sendNext()
    }

    private func sendNext() {
        let way = self.state.withLock { state -> (socket: (any WorkerSocket)?, pipe: MessageQueue?)? in
            guard state.open == nil, !state.waiting.isEmpty else { return nil }
            let pipe = state.pipes.first
            state.open = (exchange(&state.waiting, with: []), pipe?.key)
            return (state.socket, pipe?.value)
        }
        guard let way else { return }
        if let pipe = way.pipe { return pipe.append(WorkerChannel.ping) }
        let ponged: Pong = { [weak self] in self?.ponged() }
        if way.socket?.ping(then: ponged) != true { Alarm.set(within: Self.assumedRoundTrip, ponged) }
    }
}
