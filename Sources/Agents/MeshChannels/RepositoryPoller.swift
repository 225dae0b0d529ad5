internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshModels
internal import MeshRuns
internal import MeshStore

/// Asks one repository what has changed, and brings its tickets up to date.
///
/// A change is noted as due in the write that moves the cursor past it. So a crash loses none, and a ticket that
/// cannot be read holds up no other.
final class RepositoryPoller {
    /// Between two polls, the open runs are looked at this often. That sends no request unless a run has changed.
    private static let glance = Duration.seconds(1)
    private static let checkPeriod = Duration.seconds(3_600)
    private static let revisitPeriod = Duration.seconds(60)
    /// A change may appear in the list this many seconds after its time.
    private static let overlap = 60
    /// Times have whole seconds, so an issue may change again without a new time until this many have passed.
    private static let settling = 2
    /// A new channel notes the texts of so many pages of open issues.
    private static let firstPages = 20
    private static let troublesMax = 3

    private let client: ForgeClient
    private let service: AgentService
    private let publicURL: String?
    private let started = wallClock()
    private var checked: (token: APIKey?, at: ContinuousClock.Instant)?
    private var revisited = ContinuousClock.now
    private var mistakes: [ChannelTrouble] = []
    /// The progress of each run that the last poll has left open.
    private var watched: [Int: [String: TicketRuns.Progress]] = [:]

    init(_ client: ForgeClient, service: AgentService, publicURL: String?) {
        self.client = client
        self.service = service
        self.publicURL = publicURL
    }

    private var source: TicketSource { self.client.source }

    /// Runs until the task is cancelled.
    func run(report: ([ChannelTrouble]) -> Void) async {
        while !Task.isCancelled {
            let busy = Array(self.watched.keys)
            self.watched = [:]
            do { report(try await self.poll(busy: busy)) } catch {
                if !Task.isCancelled { report(Self.trouble(error).map { [$0] } ?? self.mistakes) }
            }
            let next = ContinuousClock.now + self.source.forge.poll
            while !self.watched.isEmpty, .now + Self.glance < next, (try? await Task.sleep(for: Self.glance)) != nil {
                // The next poll meets the same error, and reports it.
                do { try await self.followRuns() } catch { break }
            }
            try? await Task.sleep(until: next)
        }
    }

    /// Nil for a write that has lost against another node's, which the next poll reads.
    private static func trouble(_ error: any Error) -> ChannelTrouble? {
        switch error {
        case is KeptValueHasChanged: nil
        case let failure as ForgeFailure: failure.trouble
        case let error as MeshError where !error.hint.isEmpty: ChannelTrouble(text: error.message, fix: error.hint)
        default: ChannelTrouble(text: plainText(of: error), fix: "the channel tries again at each poll")
        }
    }

    /// `busy` are the tickets with open runs.
    private func poll(busy: [Int]) async throws -> [ChannelTrouble] {
        try await self.service.engine.mesh.awaitSupport(of: .forgeChannels)
        var stored = try await KeptValue<RepositoryRecord>(at: self.source.path, using: self.service.actors)
        // A label that is added while the token is still wrong counts too.
        var record = stored.value ?? RepositoryRecord(added: self.started)
        try await stored.save(record)
        try await self.checkSetup(hasSeenLabel: record.hasSeenLabel)
        if record.began == nil { try await self.begin(&record) }
        var troubles: [ChannelTrouble] = []
        do { try await self.noteChanges(in: &record) } catch let failure as ForgeFailure where !failure.stopsPoll {
            troubles.append(failure.trouble)
        }
        try await stored.save(record)

        // An issue that was deleted or moved appears in no list.
        if self.revisited + Self.revisitPeriod < .now {
            self.revisited = .now
            record.due.formUnion(busy)
        }
        for number in record.due.union(record.open).sorted() {
            do { try await self.update(number, in: &record) } catch {
                try Task.checkCancellation()
                if let trouble = Self.trouble(error), !troubles.contains(trouble) { troubles.append(trouble) }
                if (error as? ForgeFailure)?.stopsPoll == true { break }
            }
        }
        try await stored.save(record)
        if let (trouble, time) = self.client.refusedLabel, time + Self.checkPeriod > .now { troubles.append(trouble) }
        if self.client.lacksChecks {
            troubles.append(
                ChannelTrouble(
                    text: "the token cannot read the checks of a branch", fix: "give it read access to actions"))
        }
        return self.mistakes + troubles.prefix(Self.troublesMax)
    }

    /// A channel without mistakes is checked once an hour, and when its token changes.
    private func checkSetup(hasSeenLabel: Bool) async throws {
        let token = try? await self.source.forge.token.resolve()
        let period = self.mistakes.isEmpty ? Self.checkPeriod : min(self.source.forge.poll * 4, .seconds(60))
        if let checked = self.checked, checked.token == token, checked.at + period > .now { return }
        self.checked = nil
        self.client.skipsCheckRuns = false
        self.mistakes = try await SetupCheck(client: self.client, hasSeenLabel: hasSeenLabel).troubles()
        self.checked = (token, .now)
    }

    private func begin(_ record: inout RepositoryRecord) async throws {
        let (issues, time) = try await self.client.list("/issues?state=open", pages: Self.firstPages)
        // A small difference is more likely the rounding of the forge's time than a wrong clock.
        let offset = self.client.now - Int(wallClock() / 1_000)
        // The definition was applied up to half a second before this node saw it.
        let began = Int((record.added - 500) / 1_000) + (abs(offset) <= Self.settling ? 0 : offset - 1)
        for issue in issues.map(Issue.init) where !issue.isPull && !issue.has(label: self.source.forge.label) {
            try await self.noteText(of: issue)
        }
        record.began = min(began, time)
        record.cursor = record.began
    }

    private func noteChanges(in record: inout RepositoryRecord) async throws {
        let cursor = record.cursor ?? 0
        let since = wallTime(UInt64(max(0, cursor)) * 1_000).prefix(19) + "Z"
        let (items, time) = try await self.client.list("/issues?state=all&since=\(since)")
        var noted: Set<String> = []
        var failure: ForgeFailure?
        for issue in items.map(Issue.init) {
            let change = "\(issue.number)@\(issue.updated)"
            if issue.has(label: self.source.forge.label) { record.hasSeenLabel = true }
            do {
                if !record.noted.contains(change), let ticket = try await self.ticket(changedBy: issue) {
                    record.due.insert(ticket)
                }
                if issue.updated + Self.settling <= time { noted.insert(change) }
            } catch let error as ForgeFailure where !error.stopsPoll { failure = error }
        }
        record.noted = noted
        // The cursor stays before a change that could not be noted.
        if let failure { throw failure }
        // While nothing changes, the address stays the same, so GitHub can answer that nothing has.
        if !items.isEmpty { record.cursor = max(cursor, time - Self.overlap) }
        // The forge's clock has been set back.
        if cursor > time + Self.overlap {
            record.cursor = time - Self.overlap
            record.began = record.began.map { min($0, time - Self.overlap) }
        }
    }

    /// Nil if the change does not concern the agent.
    private func ticket(changedBy issue: Issue) async throws -> Int? {
        guard issue.isPull else {
            if issue.has(label: self.source.forge.label) { return issue.number }
            if try await self.load(issue.number).record.grant != nil { return issue.number }
            try await self.noteText(of: issue)
            return nil
        }
        guard let number = try await self.client.getIfPresent("/pulls/\(issue.number)").flatMap(ForgeClient.ticket)
        else { return nil }
        let ticket = try await self.load(number)
        ticket.record.pulls.insert(issue.number)
        // A colleague may have pushed.
        if issue.isOpen || issue.number == ticket.record.pulls.max() {
            ticket.record.branch.watchedUntil = issue.isOpen ? wallClock() + BranchChecks.watch : nil
        }
        try await ticket.save()
        return number
    }

    /// No forge lists the edits of an issue's body. Only an earlier look shows what an outsider has changed.
    private func noteText(of issue: Issue) async throws {
        guard issue.isOpen, !self.source.forge.admits(issue.author) else { return }
        let ticket = try await self.load(issue.number)
        ticket.record.texts.seen = issue.textDigest
        try await ticket.save()
    }

    /// The ticket stays due until its work is known to be open, so a crash in between forgets neither.
    private func update(_ number: Int, in record: inout RepositoryRecord) async throws {
        let ticket = try await self.load(number)
        record.open.insert(number)
        defer { if ChannelFlaw.current == .droppedChange { record.due.remove(number) } }
        var failure: (any Error)?
        // A ticket that cannot be read still gets the answers of its runs.
        do {
            if record.due.contains(number), try await TicketInbox(ticket, began: record.began ?? 0).read() {
                record.due.remove(number)
            }
        } catch let error as ForgeFailure where !error.stopsPoll { failure = error }
        let current = failure == nil ? ticket : try await self.load(number)
        self.watched[number] = try await TicketRuns(current).update()
        if try await BranchChecks(current).read() { self.watched[number] = try await TicketRuns(current).update() }
        if self.watched[number]?.isEmpty == true { self.watched[number] = nil }
        if !current.record.hasWork { record.open.remove(number) }
        if let failure { throw failure }
    }

    private func followRuns() async throws {
        for (number, runs) in self.watched {
            for (id, last) in runs where try await self.service.record(of: id).map(TicketRuns.Progress.init) != last {
                self.watched[number] = try await TicketRuns(self.load(number)).update()
                break
            }
        }
    }

    private func load(_ number: Int) async throws -> Ticket {
        try await Ticket(number, client: self.client, service: self.service, publicURL: self.publicURL)
    }
}
