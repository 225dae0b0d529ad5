internal import MeshCore
internal import MeshJournal
internal import Synchronization

/// Limits the requests of each caller on this node. A caller may use a minute's allowance at once.
final class RateLimiter: Sendable {
    private static let minute = Duration.seconds(60)
    private static let callersMax = 100_000

    /// When each caller has its whole allowance again (the generic cell rate algorithm).
    private let restored = Mutex<[String: ContinuousClock.Instant]>([:])

    func admit(_ credential: Credential, at now: ContinuousClock.Instant = .now) throws(MeshError) {
        guard let id = credential.caller.id, let limit = credential.requestsPerMinute else { return }
        try self.admit(1, of: id, named: id, perMinute: limit, at: now)
    }

    /// Counts all of the requests, or none.
    func admit(
        _ count: Int, of id: String, named name: String, perMinute limit: Int, at now: ContinuousClock.Instant = .now
    )
        throws(MeshError)
    {
        let wait = self.restored.withLock { restored in
            if restored.count >= Self.callersMax {
                restored = restored.filter { $0.value > now }
                if restored.count >= Self.callersMax / 2 { restored = [:] }
            }
            let next = max(restored[id] ?? now, now) + Self.minute / limit * count
            if next - now <= Self.minute { restored[id] = next }
            return next - now - Self.minute
        }
        guard wait > .zero else { return }
        throw MeshError(
            .overloaded, "\(name) is limited to \(limit) requests per minute", hint: "retry later", retryAfter: wait)
    }
}
