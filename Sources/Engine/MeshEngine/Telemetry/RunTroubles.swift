internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import Metrics
internal import Synchronization

/// What one node has seen go wrong with runs, for `status` and `doctor`.
package final class RunTroubles: Sendable {
    package struct Ends: Codable, Sendable {
        package var failed = 0
        package var total = 0
    }

    package struct Waiting: Codable, Sendable {
        package var runs: Int
        package var seconds: UInt64
        package var needsWorker: Bool
    }

    package struct Skips: Codable, Sendable {
        /// In a row.
        package var count: Int
        /// The run that is still open.
        package var run: String
    }

    /// All by agent, and `skipping` by schedule.
    package struct Report: Codable, Sendable {
        /// The runs that no worker or node qualifies for.
        package var unserved: [String: Waiting] = [:]
        package var stalled: [String: Int] = [:]
        /// The runs that have ended in the last five to ten minutes, by agent.
        package var ends: [String: Ends] = [:]
        package var skipping: [String: Skips] = [:]

        package init() {}

        package mutating func add(_ other: Report) {
            self.unserved.merge(other.unserved) {
                Waiting(runs: $0.runs + $1.runs, seconds: max($0.seconds, $1.seconds), needsWorker: $0.needsWorker)
            }
            self.stalled.merge(other.stalled, uniquingKeysWith: +)
            self.ends.merge(other.ends) { Ends(failed: $0.failed + $1.failed, total: $0.total + $1.total) }
            self.skipping.merge(other.skipping) { $0.count >= $1.count ? $0 : $1 }
        }
    }

    private struct State {
        /// By the number of their period.
        var ends: [UInt64: [String: Ends]] = [:]
        var skips: [String: Skips] = [:]
        var labeledSchedules: Set<String> = []
    }

    private static let periodMilliseconds: UInt64 = 300_000
    /// A schedule keeps skipping after so many due times, or once the run in its way is so old.
    private static let skipping = (count: 3, milliseconds: UInt64(3_600_000))

    private let state = Mutex(State())

    func count(_ status: RunStatus, of agent: String) {
        let period = wallClock() / Self.periodMilliseconds
        self.state.withLock { state in
            if state.ends[period] == nil { state.ends = state.ends.filter { $0.key + 1 == period } }
            state.ends[period, default: [:]][agent, default: Ends()].total += 1
            if status == .failed { state.ends[period]?[agent]?.failed += 1 }
        }
    }

    /// Notes that a due time was skipped because this run is open, or with nil that it has started a run. Returns the
    /// number of skips in a row.
    @discardableResult
    package func note(schedule: String, skippedFor run: String?) -> Int {
        let (count, label) = self.state.withLock { state in
            state.skips[schedule] = run.map { Skips(count: (state.skips[schedule]?.count ?? 0) + 1, run: $0) }
            if state.labeledSchedules.count < RunMetrics.agentsMax { state.labeledSchedules.insert(schedule) }
            return (
                state.skips[schedule]?.count ?? 0,
                state.labeledSchedules.contains(schedule) ? schedule : RunMetrics.overflow
            )
        }
        Counter(label: "meshnode_schedule_skips_total", dimensions: [("schedule", label)]).increment(by: min(1, count))
        return count
    }

    /// - Parameter isActive: whether a schedule still has due times.
    package func report(of engine: Engine, isActive: (String) async -> Bool) async -> Report {
        var report = engine.dispatcher.troubles
        let now = wallClock()
        let state = self.state.withLock { $0 }
        for (period, ends) in state.ends where period + 1 >= now / Self.periodMilliseconds {
            var recent = Report()
            recent.ends = ends
            report.add(recent)
        }
        for (schedule, skips) in state.skips {
            guard let record = try? await engine.actors.record(of: skips.run) as RunRecord?? else { continue }
            guard let record, record.open != nil, await isActive(schedule) else {
                self.state.withLock { if $0.skips[schedule]?.run == skips.run { $0.skips[schedule] = nil } }
                continue
            }
            if skips.count >= Self.skipping.count || record.created + Self.skipping.milliseconds < now {
                report.skipping[schedule] = skips
            }
        }
        return report
    }
}

extension Dispatcher {
    fileprivate var troubles: RunTroubles.Report {
        var report = RunTroubles.Report()
        let (queues, ages) = self.shared.state.withLock { state in
            for run in state.backlog.stalled {
                report.stalled[state.backlog.entries[run]?.work.agent ?? "", default: 0] += 1
            }
            return (state.pumping, state.backlog.ages)
        }
        for queue in queues {
            let nodes =
                queue.needsWorker
                ? self.engine.workers?.nodes(serving: self.engine.route(of: queue.agent, queue.need))
                : self.engine.executor.hosts(for: "-", of: queue.agent, route: nil)
            guard nodes?.isEmpty == true,
                case let waiting = ages.waiting(in: .init(agent: queue.agent, isGated: false), at: wallClock()),
                waiting.runs > 0
            else { continue }
            report.unserved[queue.agent] = RunTroubles.Waiting(
                runs: waiting.runs, seconds: waiting.seconds, needsWorker: queue.needsWorker)
        }
        return report
    }
}
