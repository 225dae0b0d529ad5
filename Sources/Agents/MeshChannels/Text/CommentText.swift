internal import MeshAPI
internal import MeshAgents
internal import MeshJournal
internal import MeshRuns

/// What the channel writes on a ticket. A ticket may be public, so it gets no error's message and no tool's output.
struct CommentText {
    static let questionsMax = 5
    private static let promptBytesMax = 10_000
    /// In milliseconds.
    private static let startingTime: UInt64 = 3_000

    private let run: String
    private let ticket: Ticket
    /// The member whose message has started the run. It is empty if a check has.
    private let sender: String

    init(run: String, of ticket: Ticket, sender: String) {
        self.sender = sender
        self.run = run
        self.ticket = ticket
    }

    // MARK: Notices

    static func needsLabel(_ label: String) -> String {
        "The agent has not started. The author of this issue is not in the team, and its title or description may have "
            + "changed after it got the label. Please read the issue, and then remove the label `\(label)` and add it again."
    }

    static func notStarted(code: String) -> String {
        "The agent has not started, because it refused this message with `\(code)`. The log of the node says why."
    }

    static let checksKeepFailing =
        "The checks have failed again after \(BranchChecks.failuresInARowMax) tries. Write a comment to let the agent go on."
    static let pullRequestIsLate = "The pull request is not open yet. `meshnode status` says why."

    // MARK: Runs

    var deleted: String { self.addressed("The run has expired or was deleted, so its outcome is unknown.") }
    var waiting: String { self.signed("**Waiting** for a person. A later comment has the question.") }
    var ended: String { self.signed("The run has ended, and a later comment has its outcome.") }

    func progress(of record: RunRecord) -> String {
        if let turn = record.joined { return self.joined(turn) }
        let cause: String
        // People are notified of a comment's first text, and every run begins with a short wait.
        switch wallClock() < record.created + Self.startingTime ? nil : WaitReason(of: record) {
        case nil, .delay?: return self.signed("**Working** on this.")
        case .model?: cause = "the model's provider, which is down or at a limit"
        case .queue?: cause = "earlier work, which goes first"
        case .worker?: cause = "a free node or worker"
        case .stalled?: cause = "an operator, because the run has stalled"
        case .paused?: cause = "an operator, because the agent is paused"
        }
        return self.signed("**Waiting** for \(cause).")
    }

    func asking(_ question: Question, of entry: TicketRecord.Run, showsPrompt: Bool) -> String {
        let parts = [
            "**Waiting** for \(question.schema["type"] == "boolean" ? "an approval" : "an answer").",
            self.text(of: question, showsPrompt: showsPrompt), self.invitation(to: question, of: entry),
        ]
        return self.addressed((parts + [entry.refusal].compactMap(\.self)).joined(separator: "\n\n"))
    }

    func closed(_ question: Question, showsPrompt: Bool) -> String {
        self.signed("This question is no longer open.\n\n" + self.text(of: question, showsPrompt: showsPrompt))
    }

    func ending(of run: RunView, note: String?) -> String {
        if let turn = run.joined { return self.joined(turn) }
        switch run.status {
        case .completed:
            let answer = QuietText(participants: self.ticket.record.participants).of(run.output?.text ?? "")
            let warnings =
                run.warnings?.isEmpty == false ? "The run has warnings, which `meshnode runs show` lists." : nil
            let parts = [answer.isEmpty ? "The run has completed without an answer." : answer, note, warnings]
            return self.addressed(parts.compactMap(\.self).joined(separator: "\n\n"))
        case .failed:
            // A worker's code chooses its error's code.
            let code = run.error?.code.isIdentifier(bytesMax: 64, punctuation: "_.-") == true ? run.error?.code : nil
            return self.addressed(
                "The run has **failed** with `\(code ?? "an error")`. Write a comment to let the agent go on.")
        default:
            let reason = self.ticket.record.isActive ? "" : ", because the issue was closed or lost its label"
            return self.addressed("The run was **canceled**\(reason).")
        }
    }

    private func joined(_ turn: String) -> String {
        self.signed("The run `\(turn.prefix(12))` has taken this message, and its comment has the outcome.")
    }

    private func text(of question: Question, showsPrompt: Bool) -> String {
        if showsPrompt, question.prompt.utf8.count <= Self.promptBytesMax { return Self.prompt(question.prompt) }
        let place = self.link.map { "on [the run's page](\($0))" } ?? "with `meshnode runs show \(self.shortID)`"
        return "Read question `\(question.id)` \(place)."
    }

    /// A mention notifies a member who does not follow the ticket. A worker's code must not mention anybody else.
    private func name(_ login: String) -> String { self.ticket.source.forge.admits(login) ? "@\(login)" : "`\(login)`" }

    private func invitation(to question: Question, of entry: TicketRecord.Run) -> String {
        var people = TicketAnswers.approvers(of: question, on: self.ticket.source.forge.kind)
        if question.isForEndUser == true, !entry.sender.isEmpty { people.append(entry.sender) }
        guard !people.isEmpty else {
            return "This is answered in the dashboard, or with `meshnode runs resume \(self.shortID)`."
        }
        let code = TicketAnswers.code(of: question, mark: entry.comment.mark)
        let commands =
            question.schema["type"] == "boolean" ? "`/approve \(code)` or `/reject \(code)`" : "`/answer \(code) TEXT`"
        let names = people.map { $0 == "*" ? "anybody in the team" : self.name($0) }.joined(separator: ", ")
        return "Reply with \(commands). This is open to \(names)."
    }

    /// The arguments of a call are shown one by one, so that a text of several lines can be read.
    static func prompt(_ prompt: String) -> String {
        let start = "Approve the call of "
        let parts = prompt.dropFirst(start.count).dropLast().split(separator: " with ", maxSplits: 1)
        guard prompt.hasPrefix(start), parts.count == 2,
            String(parts[0]).isIdentifier(bytesMax: 200, punctuation: "_.-"),
            let json = try? JSON.decode(JSONValue.self, from: parts[1].utf8),
            json.json + "?" == prompt.suffix(json.json.count + 1),
            let arguments = json.object,
            arguments.keys.allSatisfy({ $0.isIdentifier(bytesMax: 200, punctuation: "_.-") })
        else { return QuietText.verbatim(prompt) }
        let fields = arguments.map { "`\($0.key)`:\n\n\(QuietText.verbatim($0.value.text))" }
        return (["The agent wants to call `\(parts[0])`."] + fields).joined(separator: "\n\n")
    }

    private var shortID: Substring { self.run.prefix(12) }
    private var link: String? { self.ticket.publicURL.map { "\($0)/ui/#/runs/\(self.run)" } }

    /// A member who has only added the label does not follow the ticket, and needs a mention.
    private func addressed(_ text: String) -> String {
        self.signed(text, suffix: self.sender.isEmpty ? "" : " for \(self.name(self.sender))")
    }

    private func signed(_ text: String, suffix: String = "") -> String {
        let run = self.link.map { "[`\(self.run)`](\($0))" } ?? "`\(self.run)`"
        return "\(text)\n\n<sub>\(self.ticket.source.agent)\(suffix) · run \(run)</sub>"
    }
}
