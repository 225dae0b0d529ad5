internal import MeshAPI
internal import MeshCore
internal import Synchronization

/// A request of a client's connection that a task serves. It is to that task what a `Connection` is to an HTTP request.
final class FrameExchange: Sendable {
    private struct State {
        var task: Task<Void, Never>?
        var isHungUp = false
        var cancelsOnHangUp = false
        var isStreaming = false
        var unconfirmed = 0
        var takeover: (@Sendable (EventListener.Outlet) -> EventListener)?
        var listener: EventListener?
    }

    static let unconfirmedMax = 16

    private let state = Mutex(State())
    private let confirmations = Signal(period: .seconds(1))
    /// See `Exchange.hold`.
    let usersPlace = Mutex<UsersPlaces.Place?>(nil)

    var isHungUp: Bool { self.state.withLock { $0.isHungUp } }
    /// Whether the response is a stream of events, which has no end of its own.
    var isStreaming: Bool { self.state.withLock { $0.isStreaming } }

    /// Set by a route whose stream needs no task. The listener that it returns writes the body of the response.
    var takeover: (@Sendable (EventListener.Outlet) -> EventListener)? {
        get { self.state.withLock { $0.takeover } }
        set { self.state.withLock { $0.takeover = newValue } }
    }

    /// Starts the listener of `takeover`. The client's confirmations and its hanging up go to it from then on.
    func startListener(at outlet: EventListener.Outlet) {
        self.update { state in
            state.listener = state.takeover.take()?(outlet)
            state.isStreaming = true
        }
    }

    /// Runs `serve`, and cancels it when the client hangs up after `allowCancellation`.
    func run(_ serve: @escaping @Sendable () async -> Void) async {
        let task = Task { await serve() }
        self.update { $0.task = task }
        await withTaskCancellationHandler {
            await task.value
        } onCancel: {
            task.cancel()
        }
        self.state.withLock { $0.task = nil }
    }

    func allowCancellation() { self.update { $0.cancelsOnHangUp = true } }
    func beginStream() { self.update { $0.isStreaming = true } }
    func hangUp() { self.update { $0.isHungUp = true } }

    func confirm(frames: Int) {
        let listener = self.state.withLock { state in
            state.unconfirmed -= min(frames, state.unconfirmed)
            return state.listener
        }
        if let listener { listener.confirm(pieces: frames) } else { self.confirmations.fire() }
    }

    /// Waits until the client has room for another part of the body, and counts that part.
    func reservePart(within timeout: Duration) async throws {
        let deadline = ContinuousClock.now + timeout
        while .now < deadline {
            let version = self.confirmations.version
            let hasRoom = self.state.withLock { state in
                guard state.unconfirmed < Self.unconfirmedMax else { return false }
                state.unconfirmed += 1
                return true
            }
            if hasRoom { return }
            try await self.confirmations.wait(after: version)
        }
        throw MeshError(.deadlineExceeded, "the client has read nothing for \(timeout)")
    }

    private func update(_ change: (inout State) -> Void) {
        let (task, listener) = self.state.withLock { state in
            change(&state)
            return (state.isHungUp && state.cancelsOnHangUp ? state.task : nil, state.isHungUp ? state.listener : nil)
        }
        task?.cancel()
        listener?.disconnect()
    }
}
