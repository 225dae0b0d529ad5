internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

/// What an attempt's function has produced for the run, and whether it has ended.
struct AttemptResults {
    private(set) var outcome: Result<JSONValue, AgentError>?
    /// The output as the worker has sent it, and its note.
    private(set) var noted: (output: JSONValue, note: JSONValue)?
    /// The run that continues this one.
    private(set) var next: RunRequest?
    /// The worker has ended the function, so the steps in progress will never end.
    private(set) var hasReturned = false
    /// Nothing more may be recorded.
    private(set) var isOver = false
    /// The latest progress, unless the run actor has it.
    private(set) var progress: JSONValue?
    /// The latest step that had text, and the latest one that was canceled with text.
    private(set) var lastText: StepEnd?
    private(set) var partialText: StepEnd?
    /// The run's warnings. Nil until the attempt has one of its own.
    private(set) var warnings: [RunWarning]?

    mutating func finish(with outcome: Result<JSONValue, AgentError>) { self.outcome = outcome }
    mutating func keep(_ note: JSONValue, of output: JSONValue) { self.noted = (output, note) }
    mutating func continueRun(as next: RunRequest) { self.next = next }
    mutating func noteReturn() { self.hasReturned = true }
    mutating func close() { self.isOver = true }

    mutating func note(progress: JSONValue) { self.progress = progress }
    mutating func takeProgress() -> JSONValue? { self.progress.take() }

    mutating func noteText(of end: StepEnd) {
        self.lastText = end
        if end.error == .canceled { self.partialText = end }
    }

    /// False if the warning must not be sent to the run actor.
    mutating func add(_ warning: RunWarning, after recorded: [RunWarning]?) -> Bool {
        self.warnings = self.warnings ?? recorded
        return !self.isOver && warning.add(to: &self.warnings)
    }
}
