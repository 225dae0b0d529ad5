internal import MeshAPI
internal import MeshRuns

/// The text that a ticket's run gets as its input.
struct TicketInput {
    private static let textLengthMax = 65_536
    private static let messagesBytesMax = 256 << 10
    /// A remark's diff shows its own lines, and some context if they are few.
    private static let diffLines = 4...40
    private static let checksMax = 10

    /// As `OWNER/NAME#NUMBER`.
    var ticket: String
    /// Nil if the conversation has its title and body already.
    var issue: Issue?
    var isByMember: Bool
    var labeler: String?
    var messages: [TicketEvent]
    var number: Int
    var othersCount: Int

    var text: String {
        var parts: [String] = []
        if let issue = self.issue {
            let body = Self.visible(issue.body)
            parts.append("Ticket \(self.ticket): \(VisibleText.ofTitle(issue.title))")
            // An outsider's text must not look like the message of a member.
            let author = self.isByMember ? issue.author : "\(issue.author), who is not in the team,"
            parts.append(
                body.isEmpty
                    ? "\(author) opened it without a description."
                    : "\(author) wrote:\n\(self.isByMember ? body : Self.quoted(body))")
        }
        var bytes = 0
        let fitting = self.messages.map(self.text).reversed().prefix {
            bytes += $0.utf8.count
            return bytes <= Self.messagesBytesMax
        }
        if fitting.count < self.messages.count {
            parts.append(
                "[Left out for their length: \(counted(self.messages.count - fitting.count, "earlier comment")).]")
        }
        parts += fitting.reversed()
        if self.othersCount > 0 {
            parts.append("[Not shown: \(counted(self.othersCount, "comment")) from outside the team.]")
        }
        if let labeler = self.labeler { parts.append("\(labeler) has given you this ticket.") }
        return parts.joined(separator: "\n\n")
    }

    private func text(of message: TicketEvent) -> String {
        let pull = "pull request #\(message.place)"
        let action: String
        switch message.kind {
        case .review(.approves): action = "approved \(pull)"
        case .review(.requestsChanges): action = "requested changes to \(pull)"
        case .review(.comments): action = "reviewed \(pull)"
        case .remark(let path, let range, let diff):
            let count = min(max(range?.count ?? 0, Self.diffLines.lowerBound), Self.diffLines.upperBound)
            let lines = diff.split(whereSeparator: \.isNewline).suffix(count).map { String($0).clipped(to: 300) }
            let numbers = range.map {
                $0.count == 1 ? ", line \($0.upperBound)" : ", lines \($0.lowerBound) to \($0.upperBound)"
            }
            let place = printable(path) + (numbers ?? "")
            let context = lines.isEmpty ? "" : Self.quoted(lines.joined(separator: "\n")) + "\n"
            return "\(message.author) remarked on \(place):\n\(context)\(Self.visible(message.text))"
        default: action = "commented on \(message.place == self.number ? "the ticket" : pull)"
        }
        let text = Self.visible(message.text)
        return "\(message.author) \(action)" + (text.isEmpty ? "." : ":\n\(text)")
    }

    static func text(of checks: ForgeClient.Checks, on branch: String) -> String {
        let shown = checks.failures.prefix(Self.checksMax).map { failure in
            let lines = [failure.name, Self.visible(failure.summary).clipped(to: 2_000), failure.url]
            let parts = lines + failure.jobs.map { Self.text(of: $0) }
            return Self.quoted(parts.filter { !$0.isEmpty }.joined(separator: "\n"))
        }
        let count = counted(checks.failures.count, "check")
        return (["\(count) failed for commit \(checks.commit.prefix(12)) of \(branch):"] + shown).joined(
            separator: "\n\n")
    }

    private static func text(of job: FailedJobs.Job) -> String {
        let step = job.step.map { " in the step '\(printable($0.clipped(to: 200)))'" } ?? ""
        return "The job '\(printable(job.name.clipped(to: 200)))' ended\(step). The end of its log:\n\(job.log)"
    }

    private static func visible(_ markdown: String) -> String {
        var text = VisibleText.of(markdown).drop(while: \.isNewline)
        while text.last?.isWhitespace == true { text.removeLast() }
        let start = String(text).clipped(to: Self.textLengthMax)
        return start == text ? start : start + "\n[The rest is left out for its length.]"
    }

    private static func quoted(_ text: String) -> String {
        text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).map { "> " + $0 }.joined(
            separator: "\n")
    }
}
