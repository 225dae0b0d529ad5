internal import MeshAPI
internal import Synchronization

/// A task that starts after a while or on request. Canceled before that, it has cost no task.
final class DeferredTask: Sendable {
    private enum State {
        case waiting(@Sendable () async -> Void)
        case started(Task<Void, Never>)
        case canceled
    }

    private let state: Mutex<State>

    init(within period: Duration, _ body: @escaping @Sendable () async -> Void) {
        self.state = Mutex(.waiting(body))
        Alarm.set(within: period) { self.start() }
    }

    func start() {
        self.state.withLock { if case .waiting(let body) = $0 { $0 = .started(Task.detached { await body() }) } }
    }

    func cancel() {
        if case .started(let task) = self.state.withLock({ exchange(&$0, with: .canceled) }) { task.cancel() }
    }
}
