import MeshCore
import Testing

@testable import MeshRuntime

@Suite struct RequestsTests {
    @TaskLocal private static var isRequester = false

    /// A cancellation handler that waits for a shard's lock deadlocks with a turn that the canceled task is running.
    @Test func theCanceledTaskAbandonsItsOwnRequest() async {
        let requests = Requests(limit: 1, alarm: Alarm())
        let (starts, started) = AsyncStream<Void>.makeStream()
        let (abandons, abandoned) = AsyncStream<Bool>.makeStream()
        let task = Task {
            await Self.$isRequester.withValue(true) {
                await requests.perform(
                    to: nil, deadline: .distantFuture, abandon: { _ in abandoned.yield(Self.isRequester) },
                    { _ in started.finish() })
            }
        }
        for await _ in starts {}
        task.cancel()
        _ = await task.value
        abandoned.finish()
        var callers: [Bool] = []
        for await isRequester in abandons { callers.append(isRequester) }
        #expect(callers == [true])
        #expect(requests.count == 0)
    }
}
