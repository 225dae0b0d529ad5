internal import Logging
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshServices
internal import MeshStore

/// Starts the runs that a ticket's record names, and keeps the comments of each true.
struct TicketRuns {
    /// When this changes, the run's comment changes too. A record's own status says nothing of questions.
    struct Progress: Equatable {
        private let status: RunStatus
        private let questions: [String]?

        init(of record: RunRecord) {
            self.status = record.status
            self.questions = record.open?.questions
        }
    }

    /// So many runs that have failed are watched for a retry.
    private static let endedMax = 3
    /// The input has caused these, so it would fail the next run too.
    private static let refusals: [AgentError.Code] = [.guardrailBlocked, .modelContentFiltered, .modelContextLength]

    private let ticket: Ticket

    init(_ ticket: Ticket) { self.ticket = ticket }

    private var service: AgentService { self.ticket.service }
    private var source: TicketSource { self.ticket.source }

    /// Returns the progress of each run that is still open. A failure with one run does not hold up the others.
    func update() async throws -> [String: Progress] {
        var failure: (any Error)?
        do { try await self.startRuns() } catch let error where !(error is KeptValueHasChanged) { failure = error }
        var open: [String: Progress] = [:]
        var finished: Set<String> = []
        for (index, entry) in self.ticket.record.runs.enumerated() where entry.input == nil {
            let id = try await self.service.latest(of: self.ticket.id(of: entry))
            let record = try await self.service.record(of: id)
            if let record, record.open != nil { open[id] = Progress(of: record) }
            if record == nil, entry.ended != nil {
                finished.insert(entry.event)
                continue
            }
            do {
                if entry.ended != id { try await self.show(id, record, at: index) }
            } catch let error as ForgeFailure where !error.stopsPoll { failure = error }
            guard self.ticket.record.runs[index].ended == id else { continue }
            if record == nil || record?.status == .completed || !self.ticket.record.isActive {
                finished.insert(entry.event)
            }
        }
        finished.formUnion(self.ticket.record.runs.filter { $0.ended != nil }.dropLast(Self.endedMax).map(\.event))
        self.ticket.record.runs.removeAll { finished.contains($0.event) }
        while let notice = self.ticket.record.notices.first,
            try await self.ticket.show(notice.text, in: \.notices[0].comment)
        {
            self.ticket.record.notices.removeFirst()
        }
        try await self.ticket.save()
        if let failure { throw failure }
        return open
    }

    // MARK: Starting

    private func startRuns() async throws {
        let ticket = self.ticket
        while let index = ticket.record.runs.firstIndex(where: { $0.input != nil }) {
            let entry = ticket.record.runs[index]
            if ticket.record.branch.head == nil {
                ticket.record.branch.head = try await ticket.client.head(of: ticket.branch) ?? ""
            }
            if entry.start == .untried { ticket.record.runs[index].start = .tried }
            try await ticket.save()
            do {
                if try await self.service.record(of: ticket.id(of: entry)) == nil { try await self.start(entry) }
                if entry.start == .revoked { try await ticket.cancel(entry) }
                ticket.record.runs[index].input = nil
                let title = GateActor.Command.rename(title: "\(ticket.name) \(ticket.record.title)".clipped(to: 200))
                _ = try await self.service.actors.call(ticket.sessionPath(), title, as: Ignored.self)
            } catch let error as MeshError where [.invalidArgument, .tooLarge].contains(error.code) {
                self.service.logger.warning(
                    "a ticket's message starts no run",
                    metadata: ["ticket": "\(ticket.name)", "reason": "\(error.message)"])
                ticket.record.runs.remove(at: index)
                if entry.omitsIssue != true { ticket.record.texts.sent = nil }
                ticket.addNotice(CommentText.notStarted(code: error.code.rawValue), at: entry.comment.place)
            }
            try await ticket.save()
        }
    }

    private func start(_ entry: TicketRecord.Run) async throws {
        let ticket = self.ticket
        let origin: JSONValue = [
            "type": .string(self.source.forge.kind.rawValue), "id": .string(entry.event),
            "sender": .string(entry.sender),
            "repository": .string(self.source.repository), "number": .integer(ticket.number),
            "title": .string(ticket.record.title), "url": .string(ticket.record.url),
            "clone_url": .string(self.source.cloneURL), "branch": .string(ticket.branch),
        ]
        var start = RunStart(
            agent: self.source.agent, input: .string(entry.input ?? ""), variables: ["channel": origin],
            session: ticket.session, idempotencyKey: ticket.idempotencyKey(of: entry))
        start.labels = ["ticket": ticket.name]
        start.labels["sender"] = entry.sender.isEmpty ? nil : entry.sender
        start.onBusy = .steer
        start.sharesSessionsSettings = true
        start.isNeverResent = true
        start.identity = ticket.id(of: entry)
        if self.service.engine.agent(self.source.agent)?.takesBases == true,
            try await FileTable.read(at: ticket.sessionPath(), using: self.service.actors).takesBase
        {
            let bases = try await AgentBases(of: self.source.agent, using: self.service.actors).all()
            start.base = self.source.base(among: Set(bases.keys))
        }
        try await self.source.bindSession(of: ticket.number, using: self.service.actors)
        _ = try await self.service.start(start)
    }

    // MARK: Comments

    private func show(_ id: String, _ record: RunRecord?, at index: Int) async throws {
        let ticket = self.ticket
        let comments = RunComments(of: id, at: index, in: ticket)
        if ticket.record.runs[index].ended != nil {
            // A retry has taken over, with the same input.
            ticket.record.runs[index].ended = nil
            ticket.record.runs[index].announcements = []
            ticket.record.unsent.subtract(ticket.record.runs[index].messages)
            ticket.record.texts.sent = ticket.record.texts.sent ?? ticket.record.texts.accepted
        }
        if let record, let open = record.open, open.questions == nil {
            ticket.record.runs[index].refusal = nil
            return try await comments.showProgress(of: record)
        }
        guard let run = try await self.service.find(id) else {
            if try await comments.showEnd(comments.text.deleted, of: nil) { ticket.record.runs[index].ended = id }
            return
        }
        // The run has just continued as a new one.
        guard run.record.lineage?.next == nil else { return }
        guard run.end != nil else {
            if !run.questions.isEmpty { try await comments.showQuestions(of: run) }
            return
        }
        var failure: ForgeFailure?
        if run.status == .completed, run.record.joined == nil {
            do { try await PullRequest(ticket).propose(after: run, at: index) } catch let error as ForgeFailure
                where !error.stopsPoll
            { failure = error }
        }
        let note = failure == nil ? ticket.record.runs[index].proposal : CommentText.pullRequestIsLate
        guard try await comments.showEnd(comments.text.ending(of: run.view, note: note), of: run) else { return }
        if let failure { throw failure }
        if try await self.hasLostInput(run) { try await self.takeBack(run, at: index) }
        ticket.record.runs[index].ended = id
    }

    /// A later run may rely on the lost input, so that gets it at once. Otherwise it waits for the next message.
    private func takeBack(_ run: RunHistory, at index: Int) async throws {
        let runs = self.ticket.record.runs
        var again = TicketRecord.Run(
            event: runs[index].event + "+", sender: runs[index].sender, input: run.input.text,
            messages: runs[index].messages,
            comment: PostedComment(place: runs[index].comment.place), omitsIssue: runs[index].omitsIssue)
        // A repeat has the messages that have steered the lost run too. It is itself never repeated.
        if let repeated = runs.first(where: { $0.event.hasSuffix("+") }) {
            if repeated.event == runs[index].event || !repeated.messages.isSuperset(of: again.messages) {
                self.ticket.record.takeBack(runs[index])
            }
            return
        }
        var hasSuccessor = false
        for later in runs[(index + 1)...] {
            guard let other = try await self.service.find(self.ticket.id(of: later)), other.record.joined == run.id
            else {
                hasSuccessor = true
                continue
            }
            again.input?.append("\n\n" + other.input.text)
            again.messages.formUnion(later.messages)
            if later.omitsIssue != true { again.omitsIssue = nil }
        }
        guard hasSuccessor, run.record.joined == nil, self.ticket.record.isActive else {
            return self.ticket.record.takeBack(runs[index])
        }
        self.ticket.record.runs.append(again)
    }

    /// A session gets nothing of a run that is canceled before it begins, or that fails before its first tool.
    private func hasLostInput(_ run: RunHistory) async throws -> Bool {
        guard run.status != .completed,
            self.service.engine.agent(run.record.agent)?.contract.kind == AgentDefinitions.kind,
            let turn = try await run.record.joined == nil ? run : self.service.find(run.record.joined ?? "")
        else { return false }
        guard turn.status == .failed else { return turn.view.attempts == 0 }
        return !Self.refusals.contains { turn.end?.error?.has($0) == true }
            && !turn.steps.values.contains { [.tool, .agent, .actor].contains($0.start.kind) }
    }
}
