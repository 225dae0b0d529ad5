import MeshAPI
import MeshRuns
import Testing

@testable import MeshEngine
@testable import MeshServices

@Suite("A retry after a cancel among concurrent steps") struct RetryOrderTests {
    /// The call among them has failed, and the model has dealt with that.
    private let earlier = ["model#0", "model#0/0", "model#1"]

    /// Every order of these numbers. A call's number stands for its start, and then for its end.
    private func orders(of calls: [Int]) -> [[Int]] {
        guard !calls.isEmpty else { return [[]] }
        return calls.indices.filter { !calls[..<$0].contains(calls[$0]) }.flatMap { index in
            var rest = calls
            let first = rest.remove(at: index)
            return self.orders(of: rest).map { [first] + $0 }
        }
    }

    /// Call 0 has begun first, so only the others are marked as concurrent.
    private func history(of order: [Int], canceled: [Int]) -> RunHistory {
        var history = RunHistory(id: "r", record: RunRecord(agent: "a", fingerprint: "f", created: 1, retention: 2))
        for key in self.earlier {
            let isCall = key.contains("/")
            history.apply(.began(StepStart(key: key, kind: isCall ? .tool : .model)))
            history.apply(.ended(StepEnd(key: key, error: isCall ? AgentError(.tooLarge, "too large") : nil)))
        }
        for call in order {
            var start = StepStart(key: "model#1/\(call)", kind: .tool)
            start.isBeside = call == 0 ? nil : true
            let end = StepEnd(key: start.key, error: canceled.contains(call) ? .canceled : nil)
            history.apply(history.steps[start.key] == nil ? .began(start) : .ended(end))
        }
        return history
    }

    @Test("keeps all but the canceled calls, in any order of the journal", arguments: [[0], [1], [0, 1], [1, 2]])
    func anyOrder(canceled: [Int]) throws {
        let completed = (0..<3).filter { !canceled.contains($0) }.map { "model#1/\($0)" }
        for order in self.orders(of: [0, 0, 1, 1, 2, 2]) {
            let plan = try PositionalPlan(self.history(of: order, canceled: canceled), from: nil, acceptsChanges: false)
            #expect(plan.kept.map(\.start.key).sorted() == self.earlier + completed, "\(order)")
        }
    }

    @Test("keeps the loser of a race, however late it enters the journal", arguments: 0..<3)
    func lateLoser(place: Int) throws {
        var history = RunHistory(id: "r", record: RunRecord(agent: "a", fingerprint: "f", created: 1, retention: 2))
        var steps: [(StepKind, StepEnd)] = [
            (.step, StepEnd(key: "winner#0")), (.note, ReplayNote([["needs": ["loser#0"]]]).end),
            (.race, StepEnd(key: "race#0")), (.step, StepEnd(key: "ship#0", error: AgentError(.unavailable, "down"))),
        ]
        steps.insert((.step, StepEnd(key: "loser#0", error: .canceled)), at: 2 + place)
        for (kind, end) in steps {
            history.apply(.began(StepStart(key: end.key, kind: kind)))
            history.apply(.ended(end))
        }
        var end = RunEnd(status: .failed)
        end.failedStep = "ship#0"
        history.apply(.finished(end))
        let plan = try PositionalPlan(history, from: nil, acceptsChanges: false)
        #expect(plan.kept.map(\.start.key) == ["winner#0", "loser#0", "race#0"])
    }

    @Test("keeps a short step that enters the journal after the stop", arguments: [[0], [1], [0, 1], [1, 2]])
    func plainSteps(canceled: [Int]) throws {
        let completed = (0..<3).filter { !canceled.contains($0) }.map { "step#\($0)" }
        for order in self.orders(of: [0, 0, 1, 1, 2, 2]) {
            var history = RunHistory(id: "r", record: RunRecord(agent: "a", fingerprint: "f", created: 1, retention: 2))
            var end = RunEnd(status: .canceled)
            for number in order {
                var start = StepStart(key: "step#\(number)", kind: .step)
                start.isBeside = number == 0 ? nil : true
                guard history.steps[start.key] != nil else {
                    history.apply(.began(start))
                    continue
                }
                if canceled.contains(number), end.stopIndex == nil { end.stopIndex = history.count }
                history.apply(.ended(StepEnd(key: start.key, error: canceled.contains(number) ? .canceled : nil)))
            }
            history.apply(.finished(end))
            let plan = try PositionalPlan(history, from: nil, acceptsChanges: false)
            #expect(plan.kept.map(\.start.key).sorted() == completed, "\(order)")
        }
    }
}
