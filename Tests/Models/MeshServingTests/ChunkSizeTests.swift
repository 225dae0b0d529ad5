import Testing

@testable import MeshServing

struct ChunkSizeTests {
    /// The size after many chunks on a link, four of which are under way at a time.
    private func settled(bytesPerSecond: Double, latency: Duration) -> Int {
        var size = ChunkSize()
        for _ in 0..<200 { size.observe(roundTrip: latency + .seconds(Double(4 * size.bytes) / bytesPerSecond)) }
        return size.bytes
    }

    @Test("a fast link gets the largest chunks, however long it is", arguments: [1, 100])
    func fastLink(milliseconds: Int) {
        #expect(self.settled(bytesPerSecond: 1e9, latency: .milliseconds(milliseconds)) == ChunkSize.bytesMax)
    }

    @Test("on 100 Mbit/s a message waits less than 30 ms behind the chunks")
    func slowLink() {
        let bytes = self.settled(bytesPerSecond: 12.5e6, latency: .milliseconds(1))
        #expect(Double(4 * bytes) / 12.5e6 < 0.03)
    }
}
