internal import MeshCore

/// What came of a run.
public struct RunReport: Sendable {
    public let scenario: Scenario
    public let kinds: [FaultKind]
    public let violation: Violation?
    public let virtualTime: Duration
    public let hash: UInt64
    public let counters: Counters
    /// Crash to the last live node's verdict.
    public let detections: [Duration]
    public let detectionP99Bound: Duration
    public let falsePositives: FalsePositives
    public let missedEvents: Int
    public let isHealthyRun: Bool

    init(_ simulation: borrowing MembershipSimulation) {
        self.scenario = simulation.scenario
        self.kinds = FaultKind.allCases.filter(simulation.plan.kinds.contains)
        self.violation = simulation.checks.violation
        self.virtualTime = simulation.now - .zero
        self.hash = simulation.trace.hash
        self.counters = simulation.counters
        self.detections = simulation.checks.detection.latencies
        self.detectionP99Bound = simulation.checks.detection.p99
        self.falsePositives = simulation.checks.falsePositives
        self.missedEvents = simulation.checks.news.missed
        self.isHealthyRun = simulation.truth.isHealthyRun
    }

    /// Datagrams and stream frames, before encryption.
    public var bytesPerMemberAndSecond: Int {
        let seconds = max(1, Int(self.virtualTime / .seconds(1)))
        return (self.counters.datagramBytes + self.counters.frameBytes) / self.scenario.members / seconds
    }

    /// The nearest-rank percentile.
    public static func percentile(_ percent: Int, of durations: [Duration]) -> Duration? {
        guard !durations.isEmpty else { return nil }
        let rank = (durations.count * percent + 99) / 100
        return durations.sorted()[max(0, rank - 1)]
    }
}
