internal import MeshAPI
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns

/// A step of a durable run, as its model calls see it. While one of them waits at its gate, the run can park.
struct WaitingStep: Sendable {
    struct Place: Sendable {
        var key: String
        var gate: String
        /// Nothing is lost if the step begins again.
        var mayRestart: Bool
    }

    /// The most calls of one run that wait at one gate. Its further calls wait behind these, and are not recorded.
    private static let callsMax = 8

    @TaskLocal static var current: WaitingStep?

    let attempt: Attempt
    let key: String
    let isOnce: Bool

    private var waits: ProviderWaits? { self.attempt.withHistory { $0.record.open?.providers } }
    private var wasServed: Bool { StepActivity.current?.notes.wasServed == true }

    func resumed(at gate: @autoclosure () -> String) -> ProviderWaits.Call? {
        self.waits?.calls[self.key].flatMap { $0.gate == gate() && !self.wasServed ? $0 : nil }
    }

    /// Returns when the gate has admitted the run. `leave` must follow, also after an error.
    func enter(_ call: ProviderWaits.Call, isRecorded: Bool) async throws {
        let place = Place(key: self.key, gate: call.gate, mayRestart: !self.isOnce && !self.wasServed)
        self.attempt.throttle(place)
        if !isRecorded {
            try await self.until { self.attempt.throttledCount(before: place) < Self.callsMax }
            try await self.attempt.commit(.awaitProvider(attempt: self.attempt.number, key: self.key, call))
            await self.attempt.refresh()
        }
        try await self.until { self.waits.map { $0.calls[self.key] == nil || $0.admitted.contains(call.gate) } ?? true }
    }

    /// The request does not wait for this commit.
    func leave() -> Task<Void, Never> {
        self.attempt.endThrottle(of: self.key)
        return Task { try? await self.attempt.commit(.awaitProvider(attempt: self.attempt.number, key: self.key, nil)) }
    }

    private func until(_ condition: () -> Bool) async throws {
        while case let version = self.attempt.inbox.signal.version, !condition() {
            try await self.attempt.inbox.signal.wait(after: version)
        }
    }
}
