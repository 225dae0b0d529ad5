internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshModels
internal import MeshRuns
internal import MeshStore

/// One authenticated request. It is offered to each channel whose secret has signed it, until one takes it.
struct ChannelDelivery {
    typealias Signed = (index: Int, signature: WebhookSignature)

    let inbox: ChannelInbox
    /// Not empty, and in the order of the definition.
    let signed: [Signed]
    /// The channels whose secret this node lacks.
    let unread: [Int]
    let json: JSONValue?
    let http: OutboundClient

    func receive(header: (String) -> String?) async throws -> ChannelInbox.Receipt {
        let (first, signature) = self.signed[0]
        let channel = self.inbox.channels[first]
        if channel.kind == .slack {
            return try await self.offer { try await self.receiveFromSlack(rank: $0) }.receipt
        }
        // GitHub's scheme does not sign the delivery id, so that must not turn a message into an event.
        guard channel.kind == .webhook,
            signature.scheme != .github || signature.id != nil && (try? channel.messages(in: self.json)) == nil
        else { return try await self.receiveMessages() }
        guard let json else {
            throw MeshError(
                .invalidArgument, "the event is neither JSON nor a form", hint: "let the sender post application/json")
        }
        return try await self.offer { rank in
            try await self.receive(
                WebhookEvent(json, signature: self.signed[rank].signature, header: header), rank: rank)
        }.receipt
    }

    /// Calls `ask` with each position in `signed`, until a channel does not decline.
    ///
    /// A channel whose rules give no valid run does not take the event. Its error is thrown unless a later one does.
    private func offer(_ ask: (Int) async throws -> ChannelOutcome) async throws
        -> (receipt: ChannelInbox.Receipt, taker: Channel?)
    {
        var reasons: [String] = []
        var refusals: [(error: MeshError, text: String)] = []
        for (rank, (index, _)) in self.signed.enumerated() {
            do {
                switch try await ask(rank) {
                case .taken(let runs, let warnings):
                    let all = refusals.map(\.text) + warnings.map { self.note($0, about: index) }
                    return (.started(runs, warnings: all), self.inbox.channels[index])
                case .failed(let run): return (.failed(run), nil)
                case .declined(let reason): reasons.append(self.note(reason, about: index))
                case .dropped(let reason): return (.skipped(self.note(reason, about: index)), nil)
                }
            } catch let error as MeshError where [.invalidArgument, .notFound, .tooLarge].contains(error.code) {
                refusals.append((error, self.note(error.message, about: index)))
            }
        }
        if let refusal = refusals.first {
            var error = refusal.error
            error.message = refusal.text
            throw error
        }
        reasons += self.unread.map { self.note("it was not asked, because this node lacks its secret", about: $0) }
        return (.skipped(reasons.joined(separator: "; ")), nil)
    }

    private func note(_ text: String, about index: Int) -> String {
        self.inbox.channels.count == 1 ? text : "\(self.inbox.channels[index].kind) channel \(index + 1): \(text)"
    }

    private func receiveFromSlack(rank: Int) async throws -> ChannelOutcome {
        let (index, signature) = self.signed[rank]
        guard signature.scheme == .slack, let json, let api = self.inbox.channels[index].slack else {
            throw MeshError(.invalidArgument, "this channel takes only the requests of Slack")
        }
        var slack = SlackInbox(inbox: self.inbox.acting(as: index), index: index, api: api, http: self.http)
        slack.rank = rank
        slack.later = self.signed.dropFirst(rank + 1).map(\.index)
        return try await slack.receive(json)
    }

    // MARK: Events

    private func receive(_ event: WebhookEvent, rank: Int) async throws -> ChannelOutcome {
        let index = self.signed[rank].index
        let inbox = self.inbox.acting(as: index)
        let channel = inbox.channels[index]
        for sender in event.senders {
            guard let run = try await inbox.earlierRun(of: inbox.start(.null, id: event.id, from: sender, at: index))
            else { continue }
            let latest = try await inbox.service.latest(of: run)
            return try await inbox.service.find(latest, detail: .none)?.status == .failed
                ? .failed(latest) : .taken([run])
        }
        let given = inbox.start(event.body, id: event.id, from: event.sender, event: event.names.first, at: index)
        switch try channel.rules.verdict(on: given, event: event.body, aliases: Array(event.names.dropFirst())) {
        case .declined(let reason): return .declined(reason)
        case .start(var start, var warnings):
            start.isNeverResent = true
            if let reason = self.ticketRefusal(of: start) { return .declined(reason) }
            try self.readInput(of: &start, for: channel)
            warnings += try await self.settleBase(of: &start, in: inbox)
            _ = try await inbox.admits(start, from: event.sender, channel.limit, rank: rank)
            return .taken([try await inbox.service.start(start)], warnings: warnings)
        }
    }

    /// A base is for a new workspace, and a session that has begun otherwise still takes events. Returns the warnings.
    private func settleBase(of start: inout RunStart, in inbox: ChannelInbox) async throws -> [String] {
        guard let base = start.base, let session = start.session else { return [] }
        let service = inbox.service
        if let run = try await inbox.earlierRun(of: start), let record = try await service.record(of: run) {
            // A redelivery with another base would not find its run.
            if record.tags?.base == base { return [] }
        } else {
            let gate = try service.path(ofSession: session, agent: start.agent)
            let table = try await FileTable.read(at: gate, using: service.actors)
            if table.takesBase || table.base == base { return [] }
        }
        start.base = nil
        return ["the session's workspace has begun without the base '\(base)', and keeps its files"]
    }

    private func ticketRefusal(of start: RunStart) -> String? {
        guard self.inbox.service.namesTicket(session: start.session, of: start.agent) else { return nil }
        return "its session has the name of a ticket's session"
    }

    /// The text of the template `input` is read as JSON for an agent that takes no string.
    private func readInput(of start: inout RunStart, for channel: Channel) throws {
        guard channel.rules.hasInput, case let schema = try self.inbox.service.agent(start.agent).inputSchema,
            let type = schema["type"], !(type.array ?? [type]).contains("string")
        else { return }
        guard let value = try? JSON.decode(JSONValue.self, from: start.input.text.utf8) else {
            throw MeshError(
                .invalidArgument, "the channel's input is not JSON, and \(start.agent) takes no string",
                hint: "write each value with the filter tojson, as in {{ event.issue | tojson }}")
        }
        start.input = value
    }

    // MARK: Messages

    private func receiveMessages() async throws -> ChannelInbox.Receipt {
        // Each WhatsApp channel reads only the messages to its own number.
        let lists = try self.signed.map { try self.inbox.channels[$0.index].messages(in: self.json) }
        let keys = lists.map { Set($0.map { [$0.sender, $0.id] }) }
        var seen = Set<[String]>()
        var runs: [String] = []
        var notes: [String] = []
        var overload: MeshError?
        for message in lists.joined() where seen.insert([message.sender, message.id]).inserted {
            let (receipt, taker): (ChannelInbox.Receipt, Channel?)
            do {
                (receipt, taker) = try await self.offer { rank in
                    guard keys[rank].contains([message.sender, message.id]) else {
                        return .declined("the message is for another phone number")
                    }
                    return try await self.receive(message, rank: rank)
                }
            } catch let error as MeshError where error.code == .overloaded {
                // One sender's limit must not hold up the others in the same request.
                overload = error
                continue
            }
            if case .skipped(let reason) = receipt, !notes.contains(reason) { notes.append(reason) }
            guard case .started(let started, let warnings) = receipt else { continue }
            if taker?.kind == .webhook, taker?.replyURL == nil { return .awaited(started[0], warnings: warnings) }
            runs += started
            notes += warnings
        }
        if let overload { throw overload }
        guard !seen.isEmpty else {
            return .skipped("the request has no text or caption for the channel's phone number")
        }
        return runs.isEmpty ? .skipped(notes.joined(separator: "; ")) : .started(runs, warnings: notes)
    }

    private func receive(_ message: Channel.Message, rank: Int) async throws -> ChannelOutcome {
        let index = self.signed[rank].index
        let inbox = self.inbox.acting(as: index)
        let channel = inbox.channels[index]
        var given = inbox.start(.string(message.text), id: message.id, from: message.sender, at: index)
        given.session = inbox.sessionPrefix + message.sender + (message.session.map { ":" + $0 } ?? "")
        given.user = inbox.service.user(message.sender)
        let fields = ["id": message.id, "sender": message.sender, "text": message.text].mapValues(JSONValue.string)
        switch try channel.rules.verdict(
            on: given, event: (channel.kind == .webhook ? self.json : nil) ?? .object(fields))
        {
        case .declined(let reason): return .declined(reason)
        case .start(var start, var warnings):
            if let reason = self.ticketRefusal(of: start) { return .declined(reason) }
            try self.readInput(of: &start, for: channel)
            warnings += try await self.settleBase(of: &start, in: inbox)
            if channel.sendsReplies, let origin = given.variables["channel"],
                inbox.service.actors.mesh.supports(.currentFormats)
            {
                start.webhooks = [LateReplies.webhook(for: origin)]
            }
            let limit = channel.limit ?? ChannelInbox.messageLimit
            _ = try await inbox.admits(start, from: message.sender, limit, rank: rank)
            return .taken([try await inbox.service.start(start)], warnings: warnings)
        }
    }
}
