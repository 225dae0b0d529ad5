import MeshAgents
import MeshCore
import Testing

@testable import MeshEngine
@testable import MeshGateway
@testable import MeshJournal

@Suite("Requests per minute")
struct RateLimiterTests {
    @Test("a caller gets its allowance at once, and then one request for each share of the minute")
    func allowance() {
        let (limiter, start) = (RateLimiter(), ContinuousClock.now)
        let credential = Credential(caller: Caller(id: "k", role: .invoker), requestsPerMinute: 3)
        func wait(at seconds: Int) -> Duration? {
            do { try limiter.admit(credential, at: start + .seconds(seconds)) } catch { return error.retryAfter }
            return nil
        }
        let waits = [0, 0, 0, 0, 19, 20, 20].map(wait)
        #expect(waits == [nil, nil, nil, .seconds(20), .seconds(1), nil, .seconds(20)])
    }
}
