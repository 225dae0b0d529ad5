internal import MeshAPI
internal import MeshAgents
internal import MeshEngine
internal import MeshRuns

/// Lists what has changed in a repository, and notes each change in the record of its ticket.
struct RepositoryChanges {
    /// A change may appear in the list this many seconds after its time.
    private static let overlap = 60
    /// Times have whole seconds, so an issue may change again without a new time until this many have passed.
    private static let settling = 2
    /// A new channel notes the texts of so many pages of open issues.
    private static let firstPages = 20

    let client: ForgeClient
    let service: AgentService

    private var forge: ForgeSettings { self.client.source.forge }

    /// As in `RepositoryRecord.noted`.
    static func key(of issue: Issue) -> String { "\(issue.number)@\(issue.updated)" }

    func begin(_ record: inout RepositoryRecord) async throws {
        let (issues, time) = try await self.client.list("/issues?state=open", pages: Self.firstPages)
        // A small difference is more likely the rounding of the forge's time than a wrong clock.
        let offset = self.client.now - Int(wallClock() / 1_000)
        // The definition was applied up to half a second before this node saw it.
        let began = min(Int((record.added - 500) / 1_000) + (abs(offset) <= Self.settling ? 0 : offset - 1), time)
        for issue in issues.map(Issue.init) where !issue.isPull && !issue.has(label: self.forge.label) {
            guard !self.forge.admits(issue.author) else { continue }
            try await self.noteText(of: issue, in: self.load(issue.number, since: began))
        }
        record.began = began
        record.cursor = began
    }

    /// Returns the changes that are new to the record, and moves its cursor past them.
    func list(_ record: inout RepositoryRecord) async throws -> [Issue] {
        let cursor = record.cursor ?? 0
        let since = wallTime(UInt64(max(0, cursor)) * 1_000).prefix(19) + "Z"
        let (items, time) = try await self.client.list("/issues?state=all&since=\(since)")
        let issues = items.map(Issue.init)
        let fresh = issues.filter { !record.noted.contains(Self.key(of: $0)) }
        if issues.contains(where: { $0.has(label: self.forge.label) }) { record.hasSeenLabel = true }
        record.noted = Set(issues.filter { $0.updated + Self.settling <= time }.map(Self.key))
        // While nothing changes, the address stays the same, so GitHub can answer that nothing has.
        if !items.isEmpty { record.cursor = max(cursor, time - Self.overlap) }
        // The forge's clock has been set back.
        if cursor > time + Self.overlap {
            record.cursor = time - Self.overlap
            record.began = record.began.map { min($0, time - Self.overlap) }
        }
        return fresh
    }

    /// Notes a change of the ticket's issue or of its pull request. Returns whether the ticket must be read.
    ///
    /// - Parameter cursor: every earlier change of the repository has been noted.
    /// - Parameter postponed: the earlier cursor since which the changes of this pull request have not been noted.
    func note(_ issue: Issue, in number: Int, since cursor: Int, postponed: Int?) async throws -> Bool {
        let ticket = try await self.load(number, since: cursor)
        if issue.isPull {
            let isNew = ticket.record.pulls.insert(issue.number).inserted
            if isNew, let postponed, postponed < ticket.record.since ?? .min {
                var times = ticket.record.pullsSince ?? [:]
                times[issue.number] = postponed
                ticket.record.pullsSince = times
            }
            // A colleague may have pushed.
            if issue.isOpen || issue.number == ticket.record.pulls.max() {
                ticket.record.branch.watchedUntil = issue.isOpen ? wallClock() + BranchChecks.watch : nil
            }
        } else if !issue.has(label: self.forge.label), ticket.record.grant == nil {
            try await self.noteText(of: issue, in: ticket)
            return false
        }
        // This write also fails against an expiry of the record, or makes that fail.
        ticket.noteActivity(at: issue.updated)
        try await ticket.save()
        return true
    }

    /// No forge lists the edits of an issue's body. Only an earlier look shows what an outsider has changed.
    private func noteText(of issue: Issue, in ticket: Ticket) async throws {
        let seen = issue.isOpen && !self.forge.admits(issue.author) ? issue.textDigest : nil
        guard seen != ticket.record.texts.seen else { return }
        ticket.record.texts.seen = seen
        try await ticket.save()
    }

    private func load(_ number: Int, since cursor: Int) async throws -> Ticket {
        let ticket = try await Ticket(number, client: self.client, service: self.service, publicURL: nil)
        if !ticket.isStored { ticket.record.since = cursor }
        return ticket
    }
}
