internal import Logging
internal import MeshCore
internal import Metrics

struct CommitMetrics: Sendable {
    /// Far longer than a disk that is well takes: people see it.
    private static let slow = Duration.milliseconds(500)

    private let duration = Timer(label: "meshnode_storage_commit_seconds")
    private let batches = Recorder(label: "meshnode_storage_group_batches")
    private let logger: Logger

    init(logger: Logger = Logger(label: "storage")) { self.logger = logger }

    func record(_ duration: Duration, batches: Int) {
        self.duration.recordNanoseconds(duration.nanoseconds)
        self.batches.record(batches)
        guard duration >= Self.slow else { return }
        self.logger.warning(
            "a slow write delayed messages: the disk is slow, or this process was paused",
            metadata: ["milliseconds": "\(duration / .milliseconds(1))"])
    }
}

struct ReadMetrics: Sendable {
    private let reading = Timer(label: "meshnode_storage_read_seconds")

    func measure<Value>(_ read: () -> Value) -> Value {
        let start = ContinuousClock.now
        defer { self.reading.recordNanoseconds((ContinuousClock.now - start).nanoseconds) }
        return read()
    }
}
