/// The state of a run.
public enum RunStatus: String, Codable, Sendable, CaseIterable {
    /// It has been accepted, and has not started.
    case pending
    /// It executes, or waits for a child or a timer.
    case running
    /// It waits for a person.
    case inputRequired = "input_required"
    /// It has an output.
    case completed
    /// It has an error.
    case failed
    /// It was canceled.
    case canceled

    /// Whether the run has ended.
    public var isFinal: Bool { self == .completed || self == .failed || self == .canceled }
}
