internal import MeshCore

/// The thread that brings a request to a shard. It decides how much of the work that thread may do itself.
enum RequestSource {
    /// A client's task, which holds no lock. It waits for the disk anyway, so it may take the turn and write the entry.
    case client
    /// The reader of a peer's, a worker's or a client's socket, which holds no lock. It may take the turn of a lone
    /// request. It never writes to the disk, because it has other sockets to read.
    case reader
    /// Any other thread leaves the turn to the shard's executor.
    case other
}

/// Tells lone requests from those of a burst. A burst is cheaper on the shard's loop, where it shares one turn.
struct BurstDetector {
    private static let gapMax = Duration.microseconds(100)
    /// Under load one burst follows another, and the first request of each would get a turn of its own.
    private static let memory = Duration.milliseconds(5)

    private var burstIfBefore = Instant(nanoseconds: 0)
    private var burstUntil = Instant(nanoseconds: 0)

    mutating func isAlone(at now: Instant) -> Bool {
        if now < self.burstIfBefore { self.burstUntil = now + Self.memory }
        return now >= self.burstUntil
    }

    /// The reader is done with a request, and goes on to its next frame.
    mutating func noteHandled(at now: Instant) { self.burstIfBefore = now + Self.gapMax }
}
