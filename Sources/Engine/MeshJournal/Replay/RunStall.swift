public import MeshRuns

/// Why the code cannot continue from a run's journal. A stored format, like `JournalEntry`.
public struct RunStall: Codable, Sendable {
    /// The key of the recorded step that differs. Nil if it is the input.
    @Nullable public var step: String?
    public var reason: String
    /// The file and line at which the code has stopped.
    public var location: String?
    /// The step's recorded and new input as JSON text, cut to the part that differs.
    public var recorded: String?
    public var asked: String?
    /// Only if the code has not changed, or a person must settle a step.
    public var hint: String?
    /// The keys of the steps that a person must settle.
    public var unsettled: [String]?
    /// The same steps with all that is known of them. No view has these.
    package var doubts: [Doubt]?
    /// For `StallReport`, and not stored: the key that the code has asked for, and the step if it differs from its record.
    package var request: String?
    @Boxed package var differing: StepStart? = nil

    package init(at step: String?, _ reason: String) {
        (self._step, self.reason) = (Nullable(wrappedValue: step), reason)
    }

    private enum CodingKeys: String, CodingKey { case step, reason, location, recorded, asked, hint, unsettled, doubts }

    package var shown: RunStall {
        var stall = self
        stall.doubts = nil
        return stall
    }

    /// For a caller that may not read the values of steps.
    package var withoutValues: RunStall {
        var stall = self.shown
        stall.recorded = nil
        stall.asked = nil
        return stall
    }
}
