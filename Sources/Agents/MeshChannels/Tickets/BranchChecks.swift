internal import MeshAPI
internal import MeshRuns

/// Records a run when a check of a ticket's branch has failed, or its pull request conflicts with the base.
///
/// A check does not change the issue, so the branch is read at each poll for a while after its last activity.
struct BranchChecks {
    /// In milliseconds.
    static let watch: UInt64 = 24 * 3_600_000
    static let failuresInARowMax = 3

    private let ticket: Ticket

    init(_ ticket: Ticket) { self.ticket = ticket }

    /// Returns whether the ticket has got a run or a notice.
    func read() async throws -> Bool {
        let ticket = self.ticket
        // An open run may be about to replace the commit.
        guard let end = ticket.record.branch.watchedUntil, ticket.record.openRuns.isEmpty else { return false }
        guard ticket.record.isActive, wallClock() < end, var checks = try await ticket.client.checks(of: ticket.branch)
        else {
            ticket.record.branch.watchedUntil = nil
            try await ticket.save()
            return false
        }
        let conflictKey = String(digest(checks.commit, "conflict").prefix(16))
        if let conflict = try await self.conflict(at: checks.commit, key: conflictKey) {
            checks.failures.insert(conflict, at: 0)
            checks.havePassed = false
        }
        var branch = ticket.record.branch
        // A slow check may still fail, so a commit counts as passed only once another has replaced it.
        if let passed = branch.passed, passed != checks.commit { branch.failuresInARow = 0 }
        let newest = checks.failures.last { !branch.failures.contains($0.key) }
        branch.passed = checks.havePassed ? checks.commit : nil
        // A failure can vanish and return: a conflict when the base moves, and a canceled job while a later suite runs.
        let headKey = String(digest(checks.commit, "head").prefix(16))
        if !branch.failures.contains(headKey) { branch.failures = [headKey] }
        branch.failures.formUnion(checks.failures.map(\.key))
        if newest != nil { branch.failuresInARow += 1 }
        if newest != nil, branch.failuresInARow <= Self.failuresInARowMax {
            guard let explained = try await FailedJobs(client: ticket.client).explaining(checks.failures) else {
                return false
            }
            checks.failures = explained
        }
        ticket.record.branch = branch

        let place = ticket.record.pulls.max() ?? ticket.number
        if let newest, branch.failuresInARow <= Self.failuresInARowMax {
            ticket.record.runs.append(
                TicketRecord.Run(
                    event: newest.key, sender: "", input: TicketInput.text(of: checks, on: ticket.branch), messages: [],
                    comment: PostedComment(place: place), omitsIssue: ticket.omissionMark))
        } else if newest != nil, branch.failuresInARow == Self.failuresInARowMax + 1 {
            ticket.addNotice(CommentText.checksKeepFailing, at: place)
        }
        try await ticket.save()
        return newest != nil
    }

    private func conflict(at commit: String, key: String) async throws -> ForgeClient.Checks.Failure? {
        guard let pull = self.ticket.record.pulls.max(),
            let base = try await self.ticket.client.conflictingBase(ofPull: pull, at: commit)
        else { return nil }
        return ForgeClient.Checks.Failure(
            key: key, name: "Pull request #\(pull) conflicts with \(printable(base)).",
            summary: "Its workflows wait until you merge `origin/\(printable(base))`, resolve that, and push.", url: "")
    }
}
