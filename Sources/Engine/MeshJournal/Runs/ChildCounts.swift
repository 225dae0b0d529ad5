package import MeshAPI
internal import MeshRuns

/// The calls of other agents that a run has begun, by their outcomes.
public struct ChildCounts: Codable, Equatable, Sendable, CustomStringConvertible {
    public var total = 0
    public var open = 0
    public var completed = 0
    public var failed = 0
    public var canceled = 0

    package var ifAny: Self? { self.total == 0 ? nil : self }

    public var description: String {
        [(self.failed, "failed"), (self.canceled, "canceled"), (self.open, "open"), (self.completed, "completed")]
            .filter { $0.0 > 0 }.map { "\($0.0) \($0.1)" }.joined(separator: ", ") + " of \(self.total)"
    }

    init() {}

    /// A call that was refused has no run, and counts as failed.
    init(of run: RunHistory) {
        for step in run.steps.values
        where step.start.kind == .agent && (step.start.isWait == true || step.end?.error != nil) {
            self.total += 1
            switch step.end?.error {
            case nil where step.end != nil: self.completed += 1
            case nil where run.end == nil: self.open += 1
            case let error? where error != .canceled && error != Self.cancelError(of: step.start.name ?? ""):
                self.failed += 1
            default: self.canceled += 1
            }
        }
    }

    mutating func countStart() {
        self.total += 1
        self.open += 1
    }

    package mutating func forgetStarts(_ count: Int) {
        self.total -= count
        self.open -= count
    }

    mutating func countEnd(with error: AgentError?) {
        self.open -= 1
        guard let error else {
            self.completed += 1
            return
        }
        if error == .canceled || error.has(.childCanceled) { self.canceled += 1 } else { self.failed += 1 }
    }

    /// Their parent has ended.
    mutating func cancelOpen() {
        self.canceled += self.open
        self.open = 0
    }

    /// Ends the step of a child that was canceled.
    package static func cancelError(of agent: String) -> AgentError {
        AgentError(.childCanceled, "the run of \(agent) was canceled")
    }
}
