/// One measurement. scripts/benchmarks/library_peer.py does the same work under the same name.
struct Row: Sendable {
    let name: String
    /// How many operations one round counts as. A row of latencies has 1, so its rate is the inverse of the latency.
    let operations: Int
    /// Runs one round, checks its result, and returns the time without setup and teardown.
    let round: @Sendable () async throws -> Duration

    /// Operations per second in the median round. The first round warms up, and does not count.
    @concurrent func rate(for duration: Duration) async throws -> Double {
        _ = try await self.round()
        let end = ContinuousClock.now + duration
        var times: [Duration] = []
        repeat { times.append(try await self.round()) } while ContinuousClock.now < end
        return Double(self.operations) / (times.sorted()[times.count / 2] / .seconds(1))
    }
}

struct WrongResult: Error { let description: String }

/// Times `body`, which must return `expected`.
func timed(expecting expected: Int, _ body: () async throws -> Int) async throws -> Duration {
    let began = ContinuousClock.now
    let result = try await body()
    let time = ContinuousClock.now - began
    guard result == expected else { throw WrongResult(description: "expected \(expected), but got \(result)") }
    return time
}

/// The time within which this percentage of 5,000 calls return. They run one after another, and each must return 1.
func latency(percentile: Int, of call: () async throws -> Int) async throws -> Duration {
    var times: [Duration] = []
    for _ in 0..<5000 {
        let time = try await timed(expecting: 1, call)
        times.append(time)
    }
    return times.sorted()[times.count * percentile / 100]
}
