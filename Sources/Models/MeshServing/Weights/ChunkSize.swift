/// How much a copy between members asks for at a time.
///
/// Chunks share a connection with actors' messages, which wait behind them. So chunks shrink when several in a row
/// take much longer than the fastest one did, which means that a queue has formed. They grow while they are quick.
struct ChunkSize {
    static let bytesMin = 16 << 10
    static let bytesMax = 512 << 10
    private static let queueDelayMax = Duration.milliseconds(15)
    /// A busy CPU also delays a chunk now and then, and smaller chunks would only add to its work.
    private static let lateChunksMax = 4

    private(set) var bytes = Self.bytesMin
    private var fastest: Duration?
    private var lateChunks = 0

    mutating func observe(roundTrip: Duration) {
        let fastest = min(self.fastest ?? roundTrip, roundTrip)
        self.fastest = fastest
        self.lateChunks = roundTrip > fastest + Self.queueDelayMax ? self.lateChunks + 1 : 0
        guard self.lateChunks == 0 || self.lateChunks > Self.lateChunksMax else { return }
        let next = self.lateChunks == 0 ? self.bytes * 9 / 8 : self.bytes * 3 / 4
        // Whole pages are cheaper to read and to write.
        self.bytes = min(max((next + 4_095) & ~4_095, Self.bytesMin), Self.bytesMax)
    }
}
