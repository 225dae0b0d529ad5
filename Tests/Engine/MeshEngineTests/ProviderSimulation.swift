import MeshCore
import MeshRuns

@testable import MeshJournal
@testable import MeshRunActors

/// Rows that call a simulated provider through a real `ProviderBudget`, in virtual milliseconds.
struct ProviderSimulation {
    enum Limiter: CaseIterable { case sliding, fixed, bucket }

    private enum Stage {
        case asking
        case sending(ProviderBudget.Permit?)
        case reporting(ProviderBudget.Report)
    }

    private struct Row {
        var number: Int
        var due: Double
        var history: Outage.History
        var stage = Stage.asking
        var failures = 0
    }

    var random: RandomSource
    var limiter = Limiter.sliding
    var requests = 1_000_000.0
    var window = 1_000.0
    var namesPause = false
    var limits: ProviderRequest.Limits?
    /// How likely a row's request is to get HTTP 500 at a time.
    var errors: (_ row: Int, _ time: Double) -> Double = { _, _ in 0 }
    /// A planted bug: each of so many nodes has a budget of its own.
    var budgets = 1

    private(set) var now = 0.0
    private(set) var accepted: [Double] = []
    private(set) var refused = 0
    private(set) var lost: Set<Int> = []
    private var bucket = 0.0

    init(seed: UInt64) { self.random = RandomSource(seed: seed) }

    var use: Double { Double(self.accepted.count) / self.requests * self.window / self.now }
    var refusals: Double { Double(self.refused) / Double(self.refused + self.accepted.count) }

    mutating func run(rows count: Int) {
        var budgets = Array(repeating: ProviderBudget(), count: self.budgets)
        var (rows, next, traffic) = ([Row](), 0, ProviderBudget.Traffic())
        while true {
            while rows.count < 16, next < count {
                rows.append(Row(number: next, due: self.now + self.delay(), history: .init(since: self.now)))
                next += 1
            }
            guard let index = rows.indices.min(by: { rows[$0].due < rows[$1].due }) else { return }
            var row = rows.remove(at: index)
            self.now = row.due
            let (node, now) = (row.number % self.budgets, self.now)
            let call = ProviderBudget.Call(
                id: "\(row.number)", node: "", lane: "", wait: 3_600_000, limits: self.limits)
            switch row.stage {
            case .asking where self.limits == nil && budgets[node].isFree(at: now):
                (row.stage, traffic.count) = (.sending(nil), traffic.count + 1)
            case .asking:
                switch budgets[node].admit(call, row.history, within: .infinity, at: now) {
                case .send(let permit, let pause): (row.stage, row.due) = (.sending(permit), now + pause)
                case .ask(let pause, _, _): row.due += pause
                case .giveUp:
                    self.lost.insert(row.number)
                    continue
                }
            case .sending(let permit):
                let trouble = self.answer(row.number)
                if trouble == nil { row.due += .random(in: 50...400, using: &self.random) } else { self.refused += 1 }
                let outcome = trouble.map(ProviderBudget.Report.Outcome.failed) ?? .served(tokens: nil, pause: nil)
                row.stage = .reporting(
                    .init(call: call, history: row.history, sent: now, permit: permit, outcome: outcome))
            case .reporting(let report):
                guard case .failed(let trouble) = report.outcome else {
                    _ = budgets[node].report(report, nil, at: now)
                    continue
                }
                guard let history = budgets[node].report(report, exchange(&traffic, with: .init(since: now)), at: now)
                else {
                    self.lost.insert(row.number)
                    continue
                }
                row.due += trouble.pause ?? Double(250 << (trouble.kind == .limited ? 0 : min(row.failures, 5)))
                (row.history, row.stage, row.failures) = (history, .asking, row.failures + 1)
            }
            row.due += self.delay()
            rows.append(row)
        }
    }

    private mutating func delay() -> Double { .random(in: 1...30, using: &self.random) }

    private mutating func answer(_ row: Int) -> ProviderTrouble? {
        guard Double.random(in: 0..<1, using: &self.random) >= self.errors(row, self.now) else {
            return ProviderTrouble(.error, code: "", cause: "", pause: nil)
        }
        let oldest = self.accepted.dropLast(Int(self.requests) - 1).last ?? -self.window
        let free =
            switch self.limiter {
            case .sliding: oldest + self.window
            case .fixed: ((oldest / self.window).rounded(.down) + 1) * self.window
            case .bucket: self.bucket + self.window / self.requests - self.window
            }
        guard self.now >= free else {
            let pause = Duration.seconds(((free - self.now) / 1_000).rounded(.up))
            return ProviderTrouble(.limited, code: "", cause: "", pause: self.namesPause ? pause : nil)
        }
        self.accepted.append(self.now)
        self.bucket = max(self.bucket, self.now) + self.window / self.requests
        return nil
    }
}
