internal import MeshAPI
internal import Synchronization

/// Counts the requests that an engine has failed in a row. Their callers may be to blame, so `EngineWatch` decides.
final class EngineFaults: Sendable {
    /// A request that tests an engine.
    struct Sample: Sendable {
        var path: String
        var contentType = "application/json"
        var body: [UInt8]
        /// How long the engine once took for its answer.
        var duration = Duration.zero
        /// False for a caller's request, which the engine's error may quote.
        var isStandard = false
    }

    private struct State {
        var count = 0
        /// Whether one of the counted failures is a 2xx answer that broke off.
        var hasBrokenAnswer = false
        var lastSuccess: Sample?
        var lastFailedPath: String?
    }

    static let countMax = 3
    private static let sampleBytesMax = 8 << 20

    /// Fires when the engine becomes suspect, and when it is cleared.
    let changed = Signal(period: .seconds(1))
    private let state = Mutex(State())

    /// A suspect engine takes no requests.
    var isSuspect: Bool { self.state.withLock { $0.count >= Self.countMax } }
    var lastSuccess: Sample? { self.state.withLock { $0.lastSuccess } }
    var lastFailedPath: String? { self.state.withLock { $0.lastFailedPath } }

    /// With 501 an engine says that it lacks a route or a feature.
    static func isFault(status: Int) -> Bool { status >= 500 && status != 501 }

    /// A 2xx answer is recorded when its body has ended.
    func record(status: Int, of request: Sample) {
        if Self.isFault(status: status) { return self.recordFailure(at: request.path) }
        // An engine refuses a bad request before it computes anything, so a refusal proves nothing.
        guard 200..<300 ~= status else { return }
        if request.body.count <= Self.sampleBytesMax { self.state.withLock { $0.lastSuccess = request } }
        self.clear()
    }

    /// Bytes of a 2xx answer show that the engine works, unless its answers have been breaking off after such bytes.
    func recordProgress() {
        if self.state.withLock({ $0.count > 0 && !$0.hasBrokenAnswer }) { self.clear() }
    }

    func recordBrokenAnswer(at path: String) {
        self.state.withLock { $0.hasBrokenAnswer = true }
        self.recordFailure(at: path)
    }

    func recordFailure(at path: String) {
        let count = self.state.withLock { state in
            state.lastFailedPath = path
            state.count += 1
            return state.count
        }
        if count == Self.countMax { self.changed.fire() }
    }

    func clear() {
        let count = self.state.withLock { state in
            defer { (state.count, state.hasBrokenAnswer) = (0, false) }
            return state.count
        }
        if count >= Self.countMax { self.changed.fire() }
    }

    /// Returns whether the engine is free of suspicion within about that time.
    func isCleared(within limit: Duration) async -> Bool {
        let deadline = ContinuousClock.now + limit
        while true {
            let version = self.changed.version
            if !self.isSuspect { return true }
            guard ContinuousClock.now < deadline, (try? await self.changed.wait(after: version)) != nil else {
                return false
            }
        }
    }
}
