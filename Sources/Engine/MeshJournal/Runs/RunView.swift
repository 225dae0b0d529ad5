public import MeshAPI
public import MeshRuns

/// A run, as the API shows it.
public struct RunView: Boxable, Codable, Sendable {
    public struct Page: Codable, Sendable {
        /// From 1.
        public var number: Int
        public var count: Int
        /// The cursors of steps at which this page and the next one begin.
        public var after: String
        @Nullable public var next: String?

        package init(_ page: JournalPage) {
            self.number = page.number
            self.count = page.count
            self.after = String(page.range.lowerBound)
            self._next = Nullable(wrappedValue: page.next)
        }
    }

    public var id: String
    public var agent: String
    @Nullable public var session: String?
    /// The API key or JWT subject that started the run or its root; nil for an admin token or the Unix socket.
    public var owner: String?
    public var status: RunStatus
    public var input: JSONValue
    /// The run's output. A canceled run has its partial text here.
    @Nullable public var output: JSONValue?
    @Nullable public var error: AgentError?
    /// Includes the children that have ended.
    public var usage: Usage
    /// Only if the cost leaves out tokens whose price is unknown.
    public var unpriced: Bool?
    public var attempts: Int
    @Nullable public var parent: String?
    /// Only of a run that an actor has started: its path.
    public var actor: String?
    /// The first of `questions`.
    @Nullable public var question: Question?
    /// Those that are open, with those of its descendants.
    public var questions: [Question]
    public var steps: [StepView]
    var omittedSteps: [OmittedSteps]?
    /// RFC 3339.
    public var created: String
    @Nullable public var ended: String?
    /// What an open run waits for, in words.
    @Nullable public var waitingFor: String?
    /// Only of an open run that cannot go on: a `WaitReason`.
    public var waitReason: String?
    /// Only of a run that belongs to a trace.
    public var traceID: String?
    /// Only of a completed run whose answer ended at the model's token limit.
    public var truncated: Bool?
    /// Only of a run that has any.
    public var sources: [RunSource]?
    public var files: [RunFile]?
    public var warnings: [RunWarning]?
    /// Only of a run that has ended with signals that it never received: their numbers by name.
    public var unreceivedSignals: [String: Int]?
    /// The version of the workers that execute it: given, or derived from their source.
    @Nullable public var version: String?
    /// `PROJECT@VERSION`, if its agent was deployed with a project.
    public var deploy: String?
    public var labels: [String: String]?
    public var priority: Int?
    @Nullable public var user: String?
    /// The latest value that its function has reported, if any.
    @Nullable public var progress: JSONValue?
    public var children: ChildCounts? = ChildCounts()
    @Nullable public var forkedFrom: String?
    @Nullable public var stalled: RunStall?
    public var retriedAs: String?
    /// Only of a steering run whose message a turn has taken: the id of that turn.
    public var joined: String?
    public var continuedAs: String?
    public var continuedFrom: String?
    /// Only of the first run of those that continue one another: the latest of them.
    public var latest: String?
    /// Only of a batch: the number of its rows.
    public var rows: Int?
    /// Only while it undoes its steps.
    public var undoing: Bool?
    /// Only in the answer to a retry: the keys of the completed steps that it does not keep.
    public var discards: [String]?
    /// Only if the guardrails of a run above it keep its values from this caller.
    public var withheld: Bool?
    /// Only of one run that waits for its session or a limit: some of the runs that hold the place.
    public var waitingBehind: [String]?
    /// Only if one page of its steps was asked for.
    public var page: Page?
    /// Only of a ticket's run. A listing may lack it.
    package var ticket: RunTicket?
    /// Only if the caller may read no more of the run than its questions.
    package var questionsOnly: Bool?
    /// The note of the output. Only if the caller has asked for it.
    package var exact: JSONValue?

    private enum CodingKeys: String, CodingKey {
        case id, agent, session, status, input, output, error, usage, attempts, parent, question, steps, created, ended
        case questions, owner, truncated, sources, files, version, labels, priority, user, stalled, undoing, rows
        case warnings, unpriced, discards, latest, progress, children, withheld, joined, page, deploy
        case ticket, actor, exact
        case questionsOnly = "questions_only"
        case waitingBehind = "waiting_behind"
        case unreceivedSignals = "unreceived_signals"
        case forkedFrom = "forked_from"
        case retriedAs = "retried_as"
        case continuedAs = "continued_as"
        case continuedFrom = "continued_from"
        case waitingFor = "waiting_for"
        case waitReason = "wait_reason"
        case traceID = "trace_id"
        case omittedSteps = "omitted_steps"
    }

    /// As a brief listing shows it.
    package var brief: RunView {
        var view = self
        view.steps = []
        view.omittedSteps = nil
        view.sources = nil
        view.files = nil
        view.truncated = nil
        view.input = Preview.of(self.input)
        view.output = self.output.map(Preview.of)
        view.error = self.error.map(Preview.of)
        return view
    }

    /// For a caller that may see only some questions of the run.
    package func showingOnly(_ isShown: (Question) -> Bool) -> RunView {
        let questions = self.questions.filter(isShown)
        let steps = self.steps.filter { $0.question.map(isShown) ?? false }
        var view = RunView(
            id: self.id, agent: self.agent, session: nil, owner: self.owner, status: self.status, input: .null,
            output: nil,
            error: nil, usage: Usage(), attempts: self.attempts, parent: self.parent, question: questions.first,
            questions: questions, steps: steps, created: self.created, ended: self.ended, waitingFor: nil)
        view.labels = self.labels
        view.priority = self.priority
        view.user = self.user
        view.ticket = self.ticket
        view.questionsOnly = true
        return view
    }
}

public struct StepView: Codable, Sendable {
    public var key: String
    public var kind: String
    /// The name of the tool or the agent.
    @Nullable public var name: String?
    /// Only of a `client` tool.
    public var arguments: JSONValue?
    public var node: String
    public var started: String
    @Nullable public var ended: String?
    public var usage = Usage()
    /// Only if the cost leaves out tokens whose price is unknown.
    public var unpriced: Bool?
    @Nullable public var child: String?
    @Nullable public var error: AgentError?
    /// Only of a question.
    public var question: Question?
    public var answer: Answer?
    /// Only if a model's answer ended at its token limit.
    public var truncated: Bool?
    /// Only if a model's request had to leave something out.
    public var warnings: [String]?
    /// Only if a retry has copied it from the run that executed it.
    public var copied: Bool?
    /// Only if it serves a tool call of a model.
    package var call: CallLink?
    /// These two only if its sandbox has used the network.
    package var writes: [WriteView]?
    package var network: NetworkUse?
}

extension RunView {
    /// The error for a caller. A cancel that has only interrupted a step is still a cancel.
    package var failure: AgentError? {
        self.status == .canceled && self.error?.has(.outcomeUnknown) == true ? nil : self.error
    }
}

extension RunView {
    package static let pauseText = "the end of the mesh's pause ('meshnode resume')"
}
