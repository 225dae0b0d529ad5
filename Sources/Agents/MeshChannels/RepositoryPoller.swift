internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshModels
internal import MeshRuns
internal import MeshStore
internal import MeshSupport

/// Asks one repository what has changed, and brings its tickets up to date.
///
/// A poll sends no request about a single issue or pull request. Each of those has a task of its own, so one that is
/// slow or broken holds up no other.
actor RepositoryPoller {
    /// Between two polls, the open runs are looked at this often. That sends no request unless a run has changed.
    private static let glance = Duration.seconds(1)
    /// A poll waits so long for its tasks, in order to store and report their outcome. A slower one goes on.
    private static let taskWait = Duration.seconds(2)
    private static let checkPeriod = Duration.seconds(3_600)
    private static let revisitPeriod = Duration.seconds(60)
    private static let troublesMax = 3

    private let client: ForgeClient
    private let service: AgentService
    private let publicURL: String?
    private let started = wallClock()
    private let reviews = ReviewWatch()
    private var checked: (token: APIKey?, at: ContinuousClock.Instant)?
    private var revisited = ContinuousClock.now
    private var mistakes: [ChannelTrouble] = []
    /// Its cursor is that of the next poll. The agenda has its tickets.
    private var record: RepositoryRecord?
    /// What the mesh has stored, as far as this poller knows.
    private var saved: RepositoryRecord?
    private var agenda = TicketAgenda()
    private let agendaHasChanged = Signal(period: .seconds(30))
    /// Why the last task of an issue or pull request has failed.
    private var failures: [Int: ChannelTrouble] = [:]
    /// The progress of each run that its ticket's last task has left open.
    private var watched: [Int: [String: TicketRuns.Progress]] = [:]

    init(_ source: TicketSource, http: OutboundClient, service: AgentService, publicURL: String?) {
        self.client = ForgeClient(source, http: http)
        self.service = service
        self.publicURL = publicURL
    }

    private var source: TicketSource { self.client.source }
    private var changes: RepositoryChanges { RepositoryChanges(client: self.client, service: self.service) }

    /// Runs until the task is cancelled.
    func run(listing list: @escaping TicketExpiry.Listing, report: @escaping @Sendable ([ChannelTrouble]) -> Void) async
    {
        await withDiscardingTaskGroup { group in
            group.addTask { await self.keepPolling(report: report) }
            group.addTask { await self.keepWatchingReviews() }
            group.addTask { await self.keepExpiring(listing: list) }
            while !Task.isCancelled {
                let version = self.agendaHasChanged.version
                while let number = self.agenda.next() { group.addTask { await self.work(on: number) } }
                try? await self.agendaHasChanged.wait(after: version)
            }
        }
    }

    /// Nil for a write that has lost against another, which the next poll reads.
    private static func trouble(_ error: any Error) -> ChannelTrouble? {
        switch error {
        case is KeptValueHasChanged: nil
        case let failure as ForgeFailure: failure.trouble
        case let error as MeshError where !error.hint.isEmpty: ChannelTrouble(text: error.message, fix: error.hint)
        default: ChannelTrouble(text: plainText(of: error), fix: "the channel tries again at each poll")
        }
    }

    // MARK: Polls

    private func keepPolling(report: @Sendable ([ChannelTrouble]) -> Void) async {
        while !Task.isCancelled {
            do { report(try await self.poll()) } catch {
                if !Task.isCancelled { report(Self.trouble(error).map { [$0] } ?? self.mistakes) }
            }
            let next = ContinuousClock.now + self.source.forge.poll
            while !self.watched.isEmpty || !self.agenda.running.isEmpty, .now + Self.glance < next,
                (try? await Task.sleep(for: Self.glance)) != nil
            {
                await self.followRuns()
            }
            try? await Task.sleep(until: next)
        }
    }

    private func poll() async throws -> [ChannelTrouble] {
        var stored = try await KeptValue<RepositoryRecord>(at: self.source.path, using: self.service.actors)
        if let other = stored.value, other != self.saved {
            (self.record, self.saved) = (other, other)
            self.agenda.adopt(other)
        }
        // A label that is added while the token is still wrong counts too.
        var record = self.record ?? RepositoryRecord(added: self.started)
        try await self.save(record, to: &stored)
        try await self.checkSetup(hasSeenLabel: record.hasSeenLabel)
        if record.began == nil { try await self.changes.begin(&record) }
        var troubles: [ChannelTrouble] = []
        do {
            let cursor = record.cursor ?? 0
            for issue in try await self.changes.list(&record) {
                self.agenda.add(issue, from: cursor)
            }
            try await self.reviews.begin(at: cursor, using: self.client)
        } catch let failure as ForgeFailure where !failure.stopsPoll { troubles.append(failure.trouble) }
        try await self.save(record, to: &stored)

        // An issue that was deleted or moved appears in no list.
        if self.revisited + Self.revisitPeriod < .now {
            self.revisited = .now
            for number in self.watched.keys { self.agenda.markDue(number) }
        }
        let late = self.agenda.running
        self.agenda.enqueueAll()
        self.agendaHasChanged.fire()
        try? await withTimeout(Self.taskWait) { try await self.waitForTasks(except: late) }
        try await self.save(record, to: &stored)

        troubles += self.failures.sorted { $0.key < $1.key }.map(\.value)
        if let trouble = self.reviews.trouble { troubles.append(trouble) }
        if let (trouble, time) = self.client.refusedLabel, time + Self.checkPeriod > .now { troubles.append(trouble) }
        if self.client.lacksChecks {
            troubles.append(
                ChannelTrouble(
                    text: "the token cannot read the checks of a branch", fix: "give it read access to actions"))
        }
        return self.mistakes + troubles.prefix(Self.troublesMax)
    }

    private func save(_ record: RepositoryRecord, to stored: inout KeptValue<RepositoryRecord>) async throws {
        self.record = record
        try await stored.save(self.agenda.stored(in: record))
        self.saved = stored.value
    }

    private func waitForTasks(except late: Set<Int>) async throws {
        while !self.agenda.isIdle(except: late) {
            try await self.agendaHasChanged.wait(after: self.agendaHasChanged.version)
        }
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

    /// The looks are spread over the period, and none waits for another.
    private func keepWatchingReviews() async {
        let period = ReviewWatch.period(of: self.source)
        await withDiscardingTaskGroup { group in
            while !Task.isCancelled {
                let numbers = self.reviews.numbers
                if numbers.isEmpty { try? await Task.sleep(for: period) }
                for number in numbers where (try? await Task.sleep(for: period / numbers.count)) != nil {
                    group.addTask { await self.lookForReview(ofPull: number) }
                }
            }
        }
    }

    private func lookForReview(ofPull number: Int) async {
        guard let pull = await self.reviews.look(at: number, using: self.client) else { return }
        self.agenda.add(pull, from: self.record?.cursor ?? pull.updated)
    }

    private func followRuns() async {
        for (number, runs) in self.watched {
            for (id, last) in runs where !self.agenda.running.contains(number) {
                // The next poll meets the same error, and reports it.
                guard (try? await self.service.record(of: id).map(TicketRuns.Progress.init) != last) == true else {
                    continue
                }
                self.agenda.enqueue(number)
                self.agendaHasChanged.fire()
                break
            }
        }
    }

    // MARK: One issue or pull request

    private func work(on number: Int) async {
        do {
            try await self.noteChanges(of: number)
            if self.agenda.hasWork(on: number) { try await self.update(number) }
            self.failures[number] = nil
        } catch {
            self.watched[number] = nil
            self.failures[number] = Self.trouble(error).map {
                ChannelTrouble(text: "#\(number): \($0.text)", fix: $0.fix)
            }
        }
        self.agenda.didFinish(number)
        self.agendaHasChanged.fire()
    }

    private func noteChanges(of number: Int) async throws {
        if self.agenda.lacksTicket(number) { try await self.findTicket(ofPull: number) }
        for change in self.agenda.changes.values where change.ticket == number {
            let cursor = self.agenda.oldestCursor ?? change.cursor
            let postponed = self.agenda.postponed[change.issue.number]
            if try await self.changes.note(change.issue, in: number, since: cursor, postponed: postponed) {
                self.agenda.markDue(number)
            }
            self.reviews.note(change.issue)
            self.agenda.didNote(change)
        }
    }

    private func findTicket(ofPull number: Int) async throws {
        let json: JSONValue?
        do { json = try await self.client.getIfPresent("/pulls/\(number)") } catch {
            self.agenda.postpone(number)
            throw error
        }
        // A postponed change has only its number.
        if let json, self.agenda.changes[number] == nil {
            var pull = Issue(json)
            (pull.number, pull.isPull) = (number, true)
            self.agenda.add(pull, from: self.record?.cursor ?? 0)
        }
        self.agenda.assign(pull: number, to: json.flatMap(ForgeClient.ticket))
    }

    /// The ticket stays due until its work is known to be open, so a crash in between forgets neither.
    private func update(_ number: Int) async throws {
        let serial = self.agenda.due[number]
        var ticket = try await self.load(number)
        self.agenda.open.insert(number)
        var failure: ForgeFailure?
        if let serial {
            if planted(.droppedChange) { self.agenda.didRead(number, serial: serial) }
            do {
                let isWhole = try await TicketInbox(ticket, began: self.record?.began ?? 0).read()
                if isWhole { self.agenda.didRead(number, serial: serial) }
            } catch let error as ForgeFailure {
                // A ticket that cannot be read still gets the answers of its runs.
                failure = error
                ticket = try await self.load(number)
            }
        }
        var open = try await TicketRuns(ticket).update()
        if try await BranchChecks(ticket).read() { open = try await TicketRuns(ticket).update() }
        self.watched[number] = open.isEmpty ? nil : open
        if !ticket.record.hasWork { self.agenda.open.remove(number) }
        if let failure { throw failure }
    }

    private func load(_ number: Int) async throws -> Ticket {
        try await Ticket(number, client: self.client, service: self.service, publicURL: self.publicURL)
    }

    // MARK: Expiry

    /// The next sweep tries again what has failed.
    private func keepExpiring(listing list: TicketExpiry.Listing) async {
        var numbers: [Int] = []
        var emptied: [Int: ContinuousClock.Instant] = [:]
        while (try? await Task.sleep(for: TicketExpiry.pause(of: self.source, records: numbers.count))) != nil {
            numbers = (try? await TicketExpiry.numbers(of: self.source, listing: list)) ?? []
            emptied = emptied.filter { $0.value + TicketExpiry.emptyActorLifetime > .now }
            for number in numbers where emptied[number] == nil && !Task.isCancelled {
                // A task could start a run, whose session the expiry would then unbind.
                guard self.agenda.beginExpiry(of: number) else { continue }
                defer {
                    self.agenda.didExpire()
                    self.agendaHasChanged.fire()
                }
                guard let ticket = try? await self.load(number) else { continue }
                try? await self.expire(ticket)
                if !ticket.isStored { emptied[number] = .now }
            }
        }
    }

    private func expire(_ ticket: Ticket) async throws {
        let number = ticket.number
        guard let saved = self.saved, let cursor = saved.cursor, !self.agenda.hasWork(on: number),
            !saved.due.contains(number), !saved.open.contains(number),
            ticket.record.pulls.allSatisfy({ saved.postponed?[$0] == nil })
        else { return }
        if try await TicketExpiry(ticket).expire(before: cursor) == .mustBeRead { self.agenda.markDue(number) }
    }
}
