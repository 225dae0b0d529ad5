internal import MeshAPI
internal import MeshSupport
internal import Synchronization

/// Limits a client's open calls, sends and starts. The calls that wait for one actor, or for one type, leave room for others.
final class CallWindow: Sendable {
    private struct Waiter {
        var places: Int
        var granted: Inbox<Never>
    }

    /// The places of an actor, of a first segment, or of the whole window. Its waiters go in order.
    private struct Pool {
        var used = 0
        var waiters: [Int: Waiter] = [:]
        var tickets = 0..<0
    }

    private static let size = 2_048
    private static let bytesPerPlace = 16 << 10
    /// Over HTTP each request takes a file descriptor, of which a process often has only 1,024.
    private static let placesOverHTTP = 8

    private let pools = Mutex<[String: Pool]>([:])

    /// Runs `body` once the request has room, and tells it how long that took.
    ///
    /// - Parameter path: the request's target, such as `/v1/call/accounts/ann?method=pay`.
    func holding<Value>(
        _ path: String, bodyBytes: Int, isOverHTTP: Bool, timeout: Duration, _ body: (Duration) async throws -> Value
    ) async throws -> Value {
        let places = min(Self.size / 4, bodyBytes / Self.bytesPerPlace + (isOverHTTP ? Self.placesOverHTTP : 1))
        let target = path.utf8.prefix { $0 != UInt8(ascii: "?") }.split(separator: UInt8(ascii: "/")).dropFirst(2)
            .map { String(Substring($0)) }
        let limits = [
            ("/" + target.joined(separator: "/"), Self.size / 4), (target.first ?? "/", Self.size * 3 / 4),
            ("", Self.size),
        ]
        var (held, waited) = (0, Duration.zero)
        defer { for (name, limit) in limits.prefix(held) { self.release(places, of: name, limit: limit) } }
        for (name, limit) in limits {
            waited += try await self.take(places, of: name, limit: limit, timeout: timeout - waited)
            held += 1
        }
        return try await body(waited)
    }

    /// Returns how long it has waited.
    private func take(_ places: Int, of name: String, limit: Int, timeout: Duration) async throws -> Duration {
        let line = self.pools.withLock { pools -> (ticket: Int, granted: Inbox<Never>)? in
            var pool = pools.removeValue(forKey: name) ?? Pool()
            defer { pools[name] = pool }
            if pool.waiters.isEmpty, pool.used + places <= limit {
                pool.used += places
                return nil
            }
            let (ticket, granted) = (pool.tickets.upperBound, Inbox<Never>())
            pool.waiters[ticket] = Waiter(places: places, granted: granted)
            pool.tickets = pool.tickets.lowerBound..<ticket + 1
            return (ticket, granted)
        }
        guard let line else { return .zero }
        let late = AgentError(
            "deadline_exceeded",
            "the request was not sent, because the client's earlier requests have not ended in time",
            hint: "make fewer calls at once, or raise the timeout; 'meshnode actors --stuck' shows actors that wait")
        do {
            return try await ContinuousClock().measure {
                _ = try await withTimeout(timeout, throwing: late) { try await line.granted.take() }
            }
        } catch {
            let wasGranted = self.pools.withLock { $0[name]?.waiters.removeValue(forKey: line.ticket) } == nil
            self.release(wasGranted ? places : 0, of: name, limit: limit)
            throw error
        }
    }

    private func release(_ places: Int, of name: String, limit: Int) {
        let granted = self.pools.withLock { pools -> [Waiter] in
            guard var pool = pools.removeValue(forKey: name) else { return [] }
            pool.used -= places
            var granted: [Waiter] = []
            while let ticket = pool.tickets.first, pool.used + (pool.waiters[ticket]?.places ?? 0) <= limit {
                pool.tickets.removeFirst()
                guard let waiter = pool.waiters.removeValue(forKey: ticket) else { continue }
                pool.used += waiter.places
                granted.append(waiter)
            }
            if pool.used > 0 { pools[name] = pool }
            return granted
        }
        for waiter in granted { waiter.granted.finish() }
    }
}
