internal import MeshAPI
internal import MeshWorkers
internal import Synchronization

/// A replica on this node, as its runner, the supervisor and its requests see it.
final class LocalReplica: Sendable {
    enum Phase: Equatable {
        case starting
        /// Workers have no port.
        case ready(port: Int?)
        case ended(failure: String?)
    }

    private struct State {
        var entry: Ledger.Replica
        var need: GPUNeed?
        var fit: EngineFit?
        var neighbors = Neighbors()
        var cards: [Card] = []
        var phase = Phase.starting
        var progress = "starting"
        /// Set when it is to stop: the time by which its work must end.
        var stopBy: ContinuousClock.Instant?
        var program: SupervisedProgram?
        var hasServed = false
        var requests = 0
        /// Decaying sums over recent responses.
        var tokens = 0.0
        var seconds = 0.0
    }

    let deployment: Deployment
    /// Its period is how often the runner looks at the process.
    let changed = Signal(period: .milliseconds(200))
    let code = Mutex(ReplicaCode())
    let faults = EngineFaults()
    private let state: Mutex<State>
    private let onNeed: @Sendable () -> Void

    init(_ entry: Ledger.Replica, of deployment: Deployment, onNeed: @escaping @Sendable () -> Void = {}) {
        self.state = Mutex(State(entry: entry))
        self.deployment = deployment
        self.onNeed = onNeed
    }

    /// Its entry in the ledger, which has the devices and the bytes once they are assigned.
    var entry: Ledger.Replica { self.state.withLock { $0.entry } }

    /// What it needs, once it has its files.
    var need: GPUNeed? { self.state.withLock { $0.need } }

    var fit: EngineFit? {
        get { self.state.withLock { $0.fit } }
        set { self.state.withLock { $0.fit = newValue } }
    }

    /// Only the supervisor changes them.
    var neighbors: Neighbors {
        get { self.state.withLock { $0.neighbors } }
        set { self.state.withLock { $0.neighbors = newValue } }
    }

    /// Its devices, once its engine has started on them.
    var cards: [Card] {
        get { self.state.withLock { $0.cards } }
        set { self.state.withLock { $0.cards = newValue } }
    }

    var phase: Phase {
        get { self.state.withLock { $0.phase } }
        set { self.state.withLock { $0.phase = newValue } }
    }

    var progress: String {
        get { self.state.withLock { $0.progress } }
        set { self.state.withLock { $0.progress = newValue } }
    }

    /// Its process, while that runs.
    var program: SupervisedProgram? {
        get { self.state.withLock { $0.program } }
        set { self.state.withLock { $0.program = newValue } }
    }

    /// Whether its output may quote an end user: an engine has had a request, or a worker has attached.
    var hasServed: Bool {
        get { self.state.withLock { $0.hasServed } }
        set { self.state.withLock { $0.hasServed = newValue } }
    }

    var hasEnded: Bool { if case .ended = self.phase { true } else { false } }
    var stopBy: ContinuousClock.Instant? { self.state.withLock { $0.stopBy } }

    var activity: NodeReport.Activity {
        let code = self.code.withLock { $0 }
        return self.state.withLock {
            NodeReport.Activity(
                progress: $0.progress, requests: $0.requests,
                tokensPerSecond: $0.tokens > 0 && $0.seconds > 0 ? $0.tokens / $0.seconds : nil, code: code.served,
                isRetired: code.isRetired, definition: code.served.isEmpty ? nil : self.deployment.json,
                fit: $0.fit)
        }
    }

    /// Tells the planner what the replica needs, and returns when `entry` has its devices.
    ///
    /// The planner ends the wait: it assigns devices or stops the replica. The caller cancels it after a stop.
    func untilAssigned(_ need: GPUNeed) async throws {
        self.request(need)
        while true {
            let version = self.changed.version
            guard self.entry.isUnassigned else { return }
            try await self.changed.wait(after: version)
        }
    }

    /// The supervisor passes the need on to the ledger.
    func request(_ need: GPUNeed) {
        guard self.entry.isUnassigned else { return }
        self.state.withLock { state in
            state.need = need
            state.progress = "waiting for a GPU"
        }
        self.onNeed()
    }

    /// Takes over the devices that the ledger has assigned, and a raised reservation.
    func follow(_ entry: Ledger.Replica) {
        self.state.withLock { if !$0.entry.isUnassigned { $0.entry.bytes = entry.bytes } }
        guard self.entry.isUnassigned, !entry.isUnassigned else { return }
        self.state.withLock { state in
            state.entry = entry
            state.progress = "starting"
        }
        self.changed.fire()
    }

    /// It takes no more requests, and ends when its work is done. A later call can only shorten the time.
    func stop(within grace: Duration? = nil) {
        let deadline = ContinuousClock.now + min(grace ?? self.deployment.stopTimeout, self.deployment.stopTimeout)
        self.state.withLock { $0.stopBy = min($0.stopBy ?? deadline, deadline) }
        self.changed.fire()
    }

    /// Counts a request and returns the engine's port, unless the replica takes none.
    func beginRequest() -> Int? {
        self.state.withLock { state in
            guard case .ready(let port?) = state.phase, state.stopBy == nil else { return nil }
            state.requests += 1
            state.hasServed = true
            return port
        }
    }

    func endRequest(tokens: Int, duration: Duration) {
        self.state.withLock { state in
            state.requests -= 1
            guard tokens > 0 else { return }
            state.tokens = state.tokens * 0.8 + Double(tokens)
            state.seconds = state.seconds * 0.8 + duration / .seconds(1)
        }
    }
}
