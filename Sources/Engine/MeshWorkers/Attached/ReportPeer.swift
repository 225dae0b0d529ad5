/// What a node has told one other member of its workers, and what it owes that member next.
struct ReportPeer {
    enum Errand { case sendReport, sendLoad, fetchReport }

    /// Between two messages that nobody waits for, and after one that has failed.
    static let pause = Duration.seconds(1)

    /// The latest that the member has acknowledged.
    var told: WorkerReport?
    /// An errand is in progress.
    var isBusy = false
    var hasFailed = false
    /// The member waits for a slot that has become free.
    var awaitsLoad = false
    var lastErrand: ContinuousClock.Instant?

    /// - Parameter remote: what this node knows of the member's workers.
    func errand(for report: WorkerReport, knowing remote: WorkerTable.Remote?) -> Errand? {
        let isDue = self.lastErrand.map { .now - $0 >= Self.pause } ?? true
        guard !self.isBusy, isDue || !self.hasFailed else { return nil }
        guard let told = self.told, told.roster == report.roster else { return .sendReport }
        guard let remote else { return .fetchReport }
        // Its workers take no new runs of their own node while this one waits for them.
        let changed = Set(told.waiting.keys).symmetricDifference(report.waiting.keys)
        if self.awaitsLoad
            || changed.contains(where: { target in remote.report.workers.contains { $0.serves(target) } })
        {
            return .sendLoad
        }
        guard isDue else { return nil }
        if remote.isGuessed, .now - remote.received >= Self.pause { return .fetchReport }
        return told.load == report.load ? nil : .sendLoad
    }
}
