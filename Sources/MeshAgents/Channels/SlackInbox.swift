internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshModels
internal import MeshRuns
internal import MeshServices
internal import MeshStore

/// Takes the messages and the clicks of a channel of the type `slack`. Their signature has been checked.
struct SlackInbox {
    /// Slack expects the response to a request within three seconds.
    private static let noticeTimeout = Duration.seconds(2)
    /// Slack repeats an event for a day at most.
    private static let answerMemory: UInt64 = 86_400_000
    private static let threadMemory: UInt64 = 7 * 86_400_000

    let inbox: ChannelInbox
    let index: Int
    let api: SlackAPI
    let http: OutboundClient

    private var service: AgentService { self.inbox.service }

    /// Returns the runs that it has started or answered.
    func receive(_ body: JSONValue) async throws -> [String] {
        if body["type"] == "block_actions" { return try await self.receive(click: body) }
        guard body["command"] == nil else {
            throw MeshError(
                .invalidArgument, "a slack channel takes no slash commands",
                hint: "send them to a channel of the type webhook")
        }
        guard var message = SlackEvent(body: body).message, message.isAddressed || message.isReply else { return [] }
        message.thread.index = self.index
        var given = self.inbox.start(
            .string(message.text), id: message.id, from: message.sender, event: "message", at: self.index)
        given.session = message.thread.session
        given.labels = [SlackThread.senderLabel: message.sender, SlackThread.channelLabel: message.thread.channel]
        guard var start = try self.inbox.channels[self.index].rules.applying(to: given, event: body["event"] ?? .null)
        else {
            return []
        }
        if let run = try await self.inbox.earlierRun(of: start) { return [run] }
        var gate: GateActor.Record?
        if let session = start.session {
            gate = try await self.service.sessionQueue.gate(
                at: self.service.path(ofSession: session, agent: start.agent))
        }
        if let answered = try await self.answer(with: message, run: gate?.running.first) { return answered }
        // The app follows the threads in which it has been addressed. A first run that has failed leaves no session.
        let thread = SystemPath.tool("slack", digest(self.inbox.agent, message.thread.session))
        if !message.isAddressed, gate.map({ $0.conversation.count + $0.running.count > 0 }) != true {
            guard try await self.service.actors.call(thread, ToolStateActor.Command.read, as: Bool?.self).answer == true
            else { return [] }
        } else if gate?.conversation.count ?? 0 == 0 {
            let mark = ToolStateActor.Command.write(true, milliseconds: Self.threadMemory)
            _ = try await self.service.actors.call(thread, mark, as: Ignored.self)
        }
        guard
            try await self.inbox.admits(
                start, from: message.sender, self.inbox.channels[self.index].limit ?? ChannelInbox.messageLimit)
        else {
            // Slack shows a notice in a thread only once that has a reply.
            let place = SlackThread(channel: message.thread.channel, root: message.isReply ? message.thread.root : "")
            await self.tell(message.sender, "You are writing too quickly. Send that again in a minute.", in: place)
            return []
        }
        start.isNeverResent = true
        let target = String(decoding: JSON.encode(message.thread), as: UTF8.self)
        start.webhooks = [
            RunWebhook(id: RunWebhook.slackFormat, url: target, headers: [:], format: RunWebhook.slackFormat)
        ]
        return [try await self.service.start(start)]
    }

    /// Nil unless the message answers a question of the thread's open run, or has done so when it came before.
    private func answer(with message: SlackEvent.Message, run id: String?) async throws -> [String]? {
        guard message.isReply else { return nil }
        let memory = SystemPath.tool("slack", digest(self.inbox.agent, message.id))
        let earlier = try await self.service.actors.call(memory, ToolStateActor.Command.read, as: String?.self).answer
        guard let id, let run = try await self.service.find(id),
            let question = run.questions.first(where: {
                $0.id == earlier ?? $0.id && !$0.takesButtons
                    && $0.admits(slackUser: message.sender, ofRunBy: Self.sender(of: run))
            })
        else { return earlier == nil ? nil : [] }
        let note = ToolStateActor.Command.write(.string(question.id), milliseconds: Self.answerMemory)
        _ = try await self.service.actors.call(memory, note, as: Ignored.self)
        return try await self.record(
            question.input(from: message.text), by: message.sender, to: question, of: run, in: message.thread,
            mayRepeat: true)
    }

    private func receive(click: JSONValue) async throws -> [String] {
        let action = click["actions"]?.array?.first ?? .null
        let parts = action.string(at: "value").split(separator: " ").map(String.init)
        guard ["approve", "reject"].contains(action["action_id"]), parts.count == 2,
            let user = click["user"]?["id"]?.string,
            let channel = click["channel"]?["id"]?.string
        else { return [] }
        let root = click["message"]?["thread_ts"] ?? click["container"]?["thread_ts"]
        let thread = SlackThread(channel: channel, root: root?.string ?? "")
        guard let run = try await self.service.find(parts[0]), run.agent == self.inbox.agent,
            run.record.owner == self.service.caller.id, run.record.tags?.labels?[SlackThread.channelLabel] == channel,
            let question = run.questions.first(where: { $0.id == parts[1] && $0.takesButtons })
        else {
            await self.tell(user, "This question is no longer open.", in: thread)
            return []
        }
        guard question.admits(slackUser: user, ofRunBy: Self.sender(of: run)) else {
            await self.tell(user, "You are not among those who may answer this question.", in: thread)
            return []
        }
        return try await self.record(
            .bool(action["action_id"] == "approve"), by: user, to: question, of: run, in: thread)
    }

    /// Slack sends a reply that mentions the app as two events, so that one `mayRepeat` its answer.
    private func record(
        _ input: JSONValue, by user: String, to question: Question, of run: RunHistory, in thread: SlackThread,
        mayRepeat: Bool = false
    ) async throws -> [String] {
        let person = Caller(id: SlackThread.approverPrefix + user, role: .approver)
        do {
            _ = try await self.service.engine.service(for: person).questions.commit(
                Answer(input, by: person.id), to: question, of: run)
            return [run.id]
        } catch let error as MeshError where [.invalidArgument, .conflict, .tooLarge].contains(error.code) {
            if mayRepeat, error.code == .conflict,
                try await self.service.actors.history(of: question.run)?.steps[question.step]?.end?.result?
                    .value["credential"]?.string == person.id
            {
                return []
            }
            await self.tell(user, "That was not taken: \(error.message).", in: thread)
            return []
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
