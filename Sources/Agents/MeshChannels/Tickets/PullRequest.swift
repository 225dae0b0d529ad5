internal import Logging
internal import MeshAPI
internal import MeshAgents
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import NIOHTTP1

/// Opens the draft pull request of a ticket whose branch has moved.
///
/// Gitea's refusal of a second one is not atomic, so a request whose outcome is unknown is not repeated at once.
struct PullRequest {
    private let ticket: Ticket

    init(_ ticket: Ticket) { self.ticket = ticket }

    /// Notes the outcome for the comment of the run at `index`.
    func propose(after run: RunHistory, at index: Int) async throws {
        let ticket = self.ticket
        guard ticket.record.isActive, let head = try await ticket.client.head(of: ticket.branch) else { return }
        ticket.record.branch.watchedUntil = wallClock() + BranchChecks.watch
        guard head != ticket.record.branch.head else { return }
        var number = try await ticket.client.openPull(of: ticket.number)
        if number == nil {
            // A person may have merged the last one since the ticket was read.
            guard try await ticket.client.issue(ticket.number)?.isOpen == true else { return }
            if let sent = ticket.record.branch.proposedAt, Ticket.mayStillAppear(sentAt: sent) {
                throw ForgeFailure(
                    .status(504), "the request for a pull request of \(ticket.branch) got no answer",
                    fix: "the channel repeats it within a minute, unless the pull request appears")
            }
            number = try await self.open(describedBy: run.view.output?.text ?? "")
        }
        if let number { ticket.record.pulls.insert(number) }
        let outcome =
            number.map { "is #\($0)." } ?? "was refused by the server. The branch `\(ticket.branch)` has the work."
        ticket.record.runs[index].proposal = "The pull request " + outcome
        ticket.record.branch.head = head
        ticket.record.branch.proposedAt = nil
        try await ticket.save()
    }

    /// Nil if the forge would refuse it again, as for a branch without commits of its own.
    private func open(describedBy answer: String) async throws -> Int? {
        let ticket = self.ticket
        let quiet = QuietText(participants: ticket.record.participants)
        // Gitea knows a draft by its title.
        let title = (ticket.client.isGitHub ? "" : "WIP: ") + QuietText.clipped(quiet.of(ticket.record.title), to: 240)
        let base = try await ticket.client.get("").string(at: "default_branch")
        let request: JSONValue = [
            "head": .string(ticket.branch), "base": .string(base), "title": .string(title), "draft": true,
            "body": .string("Closes #\(ticket.number)\n\n\(quiet.of(answer))"),
        ]
        ticket.record.branch.proposedAt = wallClock()
        try await ticket.save()
        do { return try await ticket.client.send(.POST, "/pulls", request)["number"]?.integer } catch let failure
            as ForgeFailure where !failure.mayHaveTakenEffect
        {
            ticket.record.branch.proposedAt = nil
            try await ticket.save()
            guard [.status(409), .status(422)].contains(failure.cause) else { throw failure }
            if let number = try await ticket.client.openPull(of: ticket.number) { return number }
            ticket.service.logger.warning(
                "a pull request was refused",
                metadata: ["ticket": "\(ticket.name)", "reason": "\(failure.trouble.text)"])
            return nil
        }
    }
}
