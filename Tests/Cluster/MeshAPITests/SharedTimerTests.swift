import MeshAPI
import Testing

@Suite("The shared timer", .timeLimit(.minutes(1)))
struct SharedTimerTests {
    @Test("a sleep lasts for its ticks, less the one that has begun", arguments: [(20, 20), (750, 500)])
    func duration(asked: Int, least: Int) async throws {
        let began = ContinuousClock.now
        try await SharedTimer.sleep(atMost: .milliseconds(asked))
        #expect(ContinuousClock.now - began >= .milliseconds(least))
    }

    @Test("a cancelled sleep throws, so that its loop ends")
    func cancellation() async {
        let sleeper = Task { try await SharedTimer.sleep(atMost: .seconds(3_600)) }
        sleeper.cancel()
        await #expect(throws: CancellationError.self) { try await sleeper.value }
    }
}
