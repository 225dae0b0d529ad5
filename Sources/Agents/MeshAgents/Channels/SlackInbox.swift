internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshModels
internal import MeshRuns
internal import MeshServices
internal import MeshStore

/// Takes the messages and the clicks of a channel of the type `slack`. They are known to come from Slack.
struct SlackInbox {
    /// Slack expects the response to a request within three seconds.
    private static let noticeTimeout = Duration.seconds(2)
    /// Slack repeats an event for a day at most.
    private static let answerMemory: UInt64 = 86_400_000

    let inbox: ChannelInbox
    let index: Int
    let api: SlackAPI
    let http: OutboundClient
    /// Its place among the channels with the same secret, and the indexes of those that are asked after it.
    var rank = 0
    var later: [Int] = []

    private var service: AgentService { self.inbox.service }
    private var audience: SlackAudience { self.inbox.channels[self.index].audience }
    private var directory: SlackDirectory { SlackDirectory(agent: self.inbox.agent, api: self.api, http: self.http) }

    func receive(_ body: JSONValue) async throws -> ChannelOutcome {
        if body["type"] == "block_actions" { return try await self.receive(click: body) }
        guard body["command"] == nil else {
            throw MeshError(
                .invalidArgument, "a slack channel takes no slash commands",
                hint: "send them to a channel of the type webhook")
        }
        guard var message = SlackEvent(body: body).message else {
            return .dropped("the event is no new message of a person")
        }
        guard self.audience.hears(message) else { return .declined("the message is not addressed to the app") }
        message.thread.index = self.index
        var given = self.inbox.start(
            .string(message.text), id: message.id, from: message.sender, event: "message", at: self.index)
        given.labels = [SlackThread.senderLabel: message.sender, SlackThread.channelLabel: message.thread.channel]
        var start: RunStart
        switch try self.inbox.channels[self.index].rules.verdict(on: given, event: body["event"] ?? .null) {
        case .declined(let reason): return .declined(reason)
        case .start(let ruled, _): start = ruled
        }
        if let run = try await self.inbox.earlierRun(of: start) { return .taken([run]) }
        guard let session = try await SlackSession(of: message, in: self.inbox) else {
            return .declined("the app has not been addressed in this thread")
        }
        start.session = session.name
        message.thread = session.thread
        let sender = await self.directory.member(message.sender)
        guard self.audience.admits(sender, of: body) else {
            return .declined("the channel's senders do not include this one")
        }
        if message.isReply || session.isDirect,
            let answered = try await self.answer(with: message, run: session.openRun)
        {
            return answered
        }
        guard self.audience.answers(message) else { return .declined("the channel replies only to mentions") }
        try await session.follow()
        guard
            try await self.inbox.admits(
                start, from: message.sender, self.inbox.channels[self.index].limit ?? ChannelInbox.messageLimit,
                rank: self.rank)
        else {
            // Slack shows a notice in a thread only once that has a reply.
            let place = SlackThread(channel: message.thread.channel, root: message.isReply ? message.thread.root : "")
            await self.tell(message.sender, "You are writing too quickly. Send that again in a minute.", in: place)
            return .dropped("the sender has exceeded the channel's rate_limit")
        }
        start.isNeverResent = true
        let target = String(decoding: JSON.encode(message.thread), as: UTF8.self)
        start.webhooks = [
            RunWebhook(id: RunWebhook.slackFormat, url: target, headers: [:], format: RunWebhook.slackFormat)
        ]
        do { return .taken([try await self.service.start(self.naming(sender, in: start))]) } catch let error
            as MeshError
            where error.code == .conflict
        {
            // The message's other event has come at the same time, and Slack has told only one of them the name.
            guard let run = try await self.inbox.earlierRun(of: start) else { throw error }
            return .taken([run])
        }
    }

    /// A model reads who speaks in the message. A program's input stays as it was written. The speaker is left out
    /// if the agent's schema would refuse the input otherwise.
    private func naming(_ sender: SlackMember, in start: RunStart) throws -> RunStart {
        var start = start
        var origin = start.variables["channel"]?.object ?? [:]
        origin["sender_name"] = .string(sender.name ?? sender.id)
        start.variables["channel"] = .object(origin)
        guard try self.service.agent(start.agent).kind == AgentDefinitions.kind else { return start }
        let text = start.input.text
        let first = text.prefix { !$0.isNewline }
        start.input = .string("\(sender.label): \(first)" + SlackMember.quotingLabels(in: text[first.endIndex...]))
        if (try? self.service.check(start)) == nil { start.input = .string(SlackMember.quotingLabels(in: text[...])) }
        return start
    }

    /// Nil unless the message answers a question of the session's open run, or has done so when it came before.
    private func answer(with message: SlackEvent.Message, run id: String?) async throws -> ChannelOutcome? {
        let memory = SystemPath.tool("slack", digest(self.inbox.agent, message.id))
        let earlier = try await self.service.actors.call(memory, ToolStateActor.Command.read, as: String?.self).answer
        guard let id, let run = try await self.service.find(id),
            let question = run.questions.first(where: {
                $0.id == earlier ?? $0.id && !$0.takesButtons
                    && $0.admits(slackUser: message.sender, ofRunBy: Self.sender(of: run))
            })
        else { return earlier == nil ? nil : .dropped("the message has answered a question before") }
        let note = ToolStateActor.Command.write(.string(question.id), milliseconds: Self.answerMemory)
        _ = try await self.service.actors.call(memory, note, as: Ignored.self)
        return try await self.record(
            question.input(from: message.text), by: message.sender, to: question, of: run, in: message.thread,
            mayRepeat: true)
    }

    private func receive(click: JSONValue) async throws -> ChannelOutcome {
        let action = click["actions"]?.array?.first ?? .null
        let parts = action.string(at: "value").split(separator: " ").map(String.init)
        guard ["approve", "reject"].contains(action["action_id"]), parts.count == 2,
            let user = click["user"]?["id"]?.string,
            let channel = click["channel"]?["id"]?.string
        else { return .dropped("the click is on no button of a question") }
        let root = click["message"]?["thread_ts"] ?? click["container"]?["thread_ts"]
        let thread = SlackThread(channel: channel, root: root?.string ?? "")
        guard let run = try await self.service.find(parts[0]), run.agent == self.inbox.agent,
            run.record.owner == self.service.caller.id, run.record.tags?.labels?[SlackThread.channelLabel] == channel,
            let question = run.questions.first(where: { $0.id == parts[1] && $0.takesButtons })
        else {
            await self.tell(user, "This question is no longer open.", in: thread)
            return .dropped("the question is no longer open")
        }
        // The senders of the channel that has started the run decide who may answer.
        guard !self.later.contains(run.variables["channel"]?["index"]?.integer ?? 0) else {
            return .declined("another channel has started the run")
        }
        guard question.admits(slackUser: user, ofRunBy: Self.sender(of: run)), await self.admits(user, of: click) else {
            await self.tell(user, "You are not among those who may answer this question.", in: thread)
            return .dropped("the sender may not answer the question")
        }
        return try await self.record(
            .bool(action["action_id"] == "approve"), by: user, to: question, of: run, in: thread)
    }

    private func admits(_ user: String, of click: JSONValue) async -> Bool {
        if self.audience.admits(SlackMember(id: user), of: click) { return true }
        return self.audience.admits(await self.directory.member(user), of: click)
    }

    /// Slack sends a reply that mentions the app as two events, so that one `mayRepeat` its answer.
    private func record(
        _ input: JSONValue, by user: String, to question: Question, of run: RunHistory, in thread: SlackThread,
        mayRepeat: Bool = false
    ) async throws -> ChannelOutcome {
        let person = Caller(id: SlackThread.approverPrefix + user, role: .approver)
        do {
            _ = try await self.service.engine.service(for: person).questions.commit(
                Answer(input, by: person.id), to: question, of: run)
            return .taken([run.id])
        } catch let error as MeshError where [.invalidArgument, .conflict, .tooLarge].contains(error.code) {
            if mayRepeat, error.code == .conflict,
                try await self.service.actors.history(of: question.run)?.steps[question.step]?.end?.result?
                    .value["credential"]?.string == person.id
            {
                return .dropped("the message has answered a question before")
            }
            await self.tell(user, "That was not taken: \(error.message).", in: thread)
            return .dropped("the answer was not taken: \(error.message)")
        }
    }

    private static func sender(of run: RunHistory) -> String? { run.record.tags?.labels?[SlackThread.senderLabel] }

    /// Only that person sees it. It changes nothing, so it is not tried again.
    private func tell(_ user: String, _ text: String, in thread: SlackThread) async {
        var body: JSONObject = [
            "channel": .string(thread.channel), "user": .string(user), "text": .string(SlackMessage.escaped(text)),
        ]
        body["thread_ts"] = thread.root.isEmpty ? nil : .string(thread.root)
        _ = try? await self.api.call("chat.postEphemeral", .object(body), within: Self.noticeTimeout, using: self.http)
    }
}
