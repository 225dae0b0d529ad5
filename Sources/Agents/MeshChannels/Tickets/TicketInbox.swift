internal import Logging
internal import MeshAPI
internal import MeshAgents
internal import MeshEngine
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// Reads a ticket that has changed, and records the run that its new events ask for.
struct TicketInbox {
    /// Further messages stay on the forge until a run has ended.
    private static let openRunsMax = 16
    /// For so many seconds, a timeline may lag behind its issue.
    private static let lagMax = 60
    /// A forge gives the parts of one action times that differ by up to so many seconds.
    private static let skew = 1

    private let ticket: Ticket
    private let began: Int

    init(_ ticket: Ticket, began: Int) {
        self.ticket = ticket
        self.began = began
    }

    private var forge: ForgeSettings { self.ticket.source.forge }

    /// Returns false if the ticket must be read again, even without a further change.
    func read() async throws -> Bool {
        let ticket = self.ticket
        // The issue comes first, so its text is no newer than the events.
        let found = try await ticket.client.issue(ticket.number).flatMap { $0.isPull ? nil : $0 }
        let hasLabel = found?.has(label: self.forge.label) == true
        if found?.isOpen != true || !hasLabel { try await self.stop() }
        guard let issue = found else {
            ticket.record.texts.seen = nil
            ticket.noteActivity(at: 0)
            try await ticket.save()
            return true
        }
        let timeline = try await ticket.client.timeline(of: ticket.number)
        // A message that has followed a reopening would start no run if it were taken for a closed issue.
        if !issue.isOpen, let event = timeline.last(where: { $0.kind == .closed || $0.kind == .reopened }),
            event.kind == .reopened, ticket.client.now <= event.time + Self.lagMax
        {
            return false
        }
        let label = timeline.last { $0.kind == .labeled || $0.kind == .unlabeled }.flatMap {
            $0.kind == .labeled ? $0 : nil
        }
        let grant = label.flatMap { hasLabel && self.admits(label: $0) ? $0 : nil }
        let endings = timeline.filter { $0.kind == .closed || $0.kind == .unlabeled }
        if grant == nil || endings.contains(where: { !ticket.record.seen.contains($0.key) }) {
            try await self.stop()
        }
        ticket.record.seen.formUnion(endings.map(\.key))

        try await self.resume(with: grant, in: timeline)
        let events = try await self.events(beside: timeline)
        self.skipOld(events)
        ticket.noteActivity(at: events.last?.time ?? 0)
        ticket.record.participants = Set(([issue.author] + events.map(\.author)).map { $0.lowercased() })
        try await TicketAnswers(ticket).take(from: events)
        guard ticket.record.openRuns.count < Self.openRunsMax else {
            try await ticket.save()
            return false
        }
        try await self.take(events, of: issue, grant: issue.isOpen ? grant : nil)
        let awaitsGrant = hasLabel && (label == nil || grant != nil && grant?.key != ticket.record.grant)
        if !awaitsGrant, !self.forge.admits(issue.author) { ticket.record.texts.seen = issue.textDigest }
        if !issue.isOpen { ticket.record.texts.seen = nil }
        try await ticket.save()
        let isWhole = hasLabel == (label != nil) && timeline.count { $0.kind == .comment } >= issue.commentCount
        return isWhole || ticket.client.now > issue.updated + Self.lagMax
    }

    /// A label from before the record still gives the ticket to the agent, but it starts no run again.
    private func resume(with grant: TicketEvent?, in timeline: [TicketEvent]) async throws {
        let ticket = self.ticket
        // The forge's clock has been set back.
        if ticket.record.since ?? .min > ticket.client.now { ticket.record.since = ticket.client.now - Self.lagMax }
        guard let grant, ticket.record.grant == nil, ticket.record.isOld(grant) else { return }
        if let pull = try await ticket.client.openPull(of: ticket.number) { ticket.record.pulls.insert(pull) }
        // A label on a closed issue starts its run only when the issue is reopened.
        let before = timeline.prefix { $0.key != grant.key }
        let wasClosed = before.last { $0.kind == .closed || $0.kind == .reopened }?.kind == .closed
        let wasReopened = timeline.dropFirst(before.count).contains { $0.kind == .reopened && ticket.record.isOld($0) }
        if !wasClosed || wasReopened { ticket.record.grant = grant.key }
    }

    /// The messages from before the record start no run, and go to the model with the next one.
    private func skipOld(_ events: [TicketEvent]) {
        for event in events where self.ticket.record.isOld(event) {
            guard event.kind == .reopened || event.isWritten && self.forge.admits(event.author),
                self.ticket.record.seen.insert(event.key).inserted, event.isMessage
            else { continue }
            self.ticket.record.unsent.insert(event.key)
        }
    }

    /// Those of the issue and its pull requests, in order. An event may have been on two pages.
    private func events(beside timeline: [TicketEvent]) async throws -> [TicketEvent] {
        var events = timeline
        for pull in self.ticket.record.pulls.sorted() {
            let discussion = try await self.ticket.client.discussion(ofPull: pull)
            if discussion == nil { self.ticket.record.pulls.remove(pull) }
            events += discussion ?? []
        }
        for index in events.indices where events[index].time < self.ticket.client.created { events[index].author = "" }
        var keys: Set<String> = []
        return events.filter { keys.insert($0.key).inserted }.enumerated()
            .sorted { ($0.element.time, $0.offset) < ($1.element.time, $1.offset) }.map(\.element)
    }

    private func admits(label: TicketEvent) -> Bool {
        let isMember = self.forge.admits(label.author)
        if label.key == self.ticket.record.grant || isMember && label.time >= self.began { return true }
        if self.ticket.record.seen.insert(label.key).inserted {
            let reason = isMember ? "it is older than the channel" : "\(printable(label.author)) is not in config.users"
            self.ticket.service.logger.warning(
                "a label starts no run", metadata: ["ticket": "\(self.ticket.name)", "reason": "\(reason)"])
            // A misspelled login would otherwise leave a new team without any sign.
            let trouble = ChannelTrouble(
                text: "the label on #\(self.ticket.number) has started no run, because \(reason)",
                fix: "if that person is in the team, add the login; then let a member remove the label and add it again"
            )
            if !isMember, label.time >= self.began { self.ticket.client.refusedLabel = (trouble, .now) }
        }
        return false
    }

    /// `grant` is nil unless the issue is open and has a member's label.
    private func take(_ events: [TicketEvent], of issue: Issue, grant: TicketEvent?) async throws {
        let ticket = self.ticket
        let messages = events.filter { self.forge.admits($0.author) && $0.isMessage }
        let unseen = events.filter { !ticket.record.seen.contains($0.key) }
        let fresh = messages.filter { !ticket.record.seen.contains($0.key) }
        ticket.record.seen.formUnion((fresh + unseen.filter { $0.kind == .reopened }).map(\.key))
        ticket.record.unsent.formUnion(fresh.map(\.key))
        guard let grant else { return }

        let isNewGrant = grant.key != ticket.record.grant
        if isNewGrant { self.accept(issue, with: grant) }
        // Under an old label, the ticket rests until a member writes, so an old failed check starts no run either.
        if !ticket.record.isOld(grant) { ticket.record.isActive = true }
        // The button that reopens an issue with a comment posts the comment first.
        let reopening = unseen.last { $0.kind == .reopened }.flatMap { event in
            messages.last { ticket.record.unsent.contains($0.key) && $0.time >= event.time - Self.skew }
        }
        guard let trigger = isNewGrant ? grant : fresh.last ?? reopening else { return }
        ticket.record.isActive = true
        guard self.forge.admits(issue.author) || ticket.record.texts.accepted == issue.textDigest else {
            return ticket.addNotice(CommentText.needsLabel(self.forge.label), at: trigger.place)
        }
        (ticket.record.title, ticket.record.url) = (VisibleText.ofTitle(issue.title), issue.url)

        // The session may have expired, or somebody may have deleted it.
        let gate = try await ticket.service.sessionQueue.gate(at: ticket.sessionPath())
        let isBlank = gate.conversation.count == 0 && gate.running.isEmpty && ticket.record.openRuns.isEmpty
        let included = messages.filter { isBlank || ticket.record.unsent.contains($0.key) }
        let others = events.count { !self.forge.admits($0.author) && $0.isWritten }
        let hasIssue = isBlank || ticket.record.texts.sent != issue.textDigest
        let input = TicketInput(
            ticket: ticket.name, issue: hasIssue ? issue : nil,
            isByMember: self.forge.admits(issue.author), labeler: isNewGrant ? grant.author : nil, messages: included,
            number: ticket.number, othersCount: isBlank ? others : max(0, others - ticket.record.othersCount))
        ticket.record.runs.append(
            TicketRecord.Run(
                event: trigger.key, sender: trigger.author, input: input.text, messages: Set(included.map(\.key)),
                comment: PostedComment(place: trigger.place), omitsIssue: hasIssue ? nil : ticket.omissionMark))
        ticket.record.texts.sent = issue.textDigest
        ticket.record.unsent = []
        ticket.record.othersCount = others
        ticket.record.branch.failuresInARow = 0
    }

    /// An outsider's text counts only if it is known to have been the same when the label was added.
    private func accept(_ issue: Issue, with grant: TicketEvent) {
        let seen = self.ticket.record.texts.seen
        let isUnchanged = seen.map { $0 == issue.textDigest } ?? (issue.updated <= grant.time + Self.skew)
        self.ticket.record.texts.accepted = isUnchanged ? issue.textDigest : nil
        self.ticket.record.grant = grant.key
        self.ticket.client.refusedLabel = nil
    }

    /// Cancels the newest run first, so that none of those that wait begins.
    private func stop() async throws {
        let ticket = self.ticket
        for (index, run) in ticket.record.runs.enumerated().reversed() {
            if run.start == .untried {
                ticket.record.takeBack(ticket.record.runs.remove(at: index))
                continue
            }
            if run.input != nil { ticket.record.runs[index].start = .revoked }
            try await ticket.cancel(run)
        }
        ticket.record.isActive = false
        ticket.record.branch.watchedUntil = nil
        try await ticket.save()
    }
}
