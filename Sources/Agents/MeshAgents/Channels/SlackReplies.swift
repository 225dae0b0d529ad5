internal import MeshAPI
package import MeshEngine
package import MeshJournal
package import MeshModels
internal import MeshRuns
internal import MeshServices
internal import MeshStore

/// Posts a run's questions, its answer and its files to the Slack thread that has started it.
///
/// It is a webhook of the run, so it follows retries and continuations, and works for every kind of agent.
package struct SlackReplies: WebhookSender {
    /// What the thread has got so far. It is the state of the webhook's actor.
    private struct Posted: Codable {
        struct Asked: Codable {
            var question: Question
            /// The `ts` of its message.
            var message: String
        }

        /// Those whose messages still invite an answer.
        var open: [Asked] = []
        /// The run whose end is being posted, and how many of its messages are done.
        var run = ""
        var count = 0
        var files: SlackFiles.Progress?
    }

    private let http: OutboundClient

    package init(http: OutboundClient) { self.http = http }

    package func send(_ run: RunHistory, to webhook: RunWebhook, as service: AgentService, state: inout [UInt8]?)
        async throws
    {
        let thread = try JSON.decode(SlackThread.self, from: webhook.url.utf8)
        let definition = service.actors.mesh.definition(named: AgentCatalog.key(of: run.agent))
        guard let api = try definition.map(ChannelInbox.channels)?.compactMap(\.slack).dropFirst(thread.index).first
        else {
            throw AgentError(.channelFailed, "\(run.agent) no longer has its Slack channel")
        }
        var posted = state.flatMap { try? JSON.decode(Posted.self, from: $0) } ?? Posted()
        // Also after a failure, so that the next try repeats nothing.
        defer { state = JSON.encode(posted) }
        let poster = SlackPoster(thread: thread, api: api, http: self.http, actors: service.actors)
        for asked in posted.open where !run.questions.contains(where: { $0.id == asked.question.id }) {
            let outcome = try await Self.outcome(of: asked.question, service)
            let message = SlackMessage.question(asked.question, of: run.id, outcome: outcome)
            let body: JSONValue = [
                "channel": .string(thread.channel), "ts": .string(asked.message), "text": .string(message.text),
                "blocks": .array(message.blocks),
            ]
            // Somebody may have deleted the message, and a button that stays only gets a refusal.
            do { try await api.call("chat.update", body, within: SlackPoster.timeout, using: self.http) } catch let
                failure
                as SlackAPI.Failure where failure.isRefusal
            {}
            posted.open.removeAll { $0.question.id == asked.question.id }
        }
        for question in run.questions where !posted.open.contains(where: { $0.question.id == question.id }) {
            let message = try await poster.post(.question(question, of: run.id), as: "question \(question.id)", of: run)
            posted.open.append(Posted.Asked(question: question, message: message))
        }
        guard run.end != nil, run.record.lineage?.next == nil else { return }
        if posted.run != run.id { (posted.run, posted.count, posted.files) = (run.id, 0, nil) }
        for message in Self.ending(of: run.view).dropFirst(posted.count) {
            try await poster.post(message, as: "end \(posted.count)", of: run)
            posted.count += 1
        }
        guard let files = SlackFiles(of: run, service) else { return }
        var progress = posted.files ?? SlackFiles.Progress()
        defer { posted.files = progress }
        try await files.deliver(with: poster, &progress)
    }

    /// An error's message is for operators, so the thread gets only its code.
    private static func ending(of run: RunView) -> [SlackMessage] {
        guard run.status != .completed else { return SlackMessage.answer(run.output?.text ?? "") }
        let cause = run.status == .failed ? "has failed with \(run.error?.code ?? "an error")" : "was canceled"
        return [.notice("There is no answer, because the run \(run.id.prefix(12)) \(cause).")]
    }

    private static func outcome(of question: Question, _ service: AgentService) async throws -> String {
        let result = try await service.actors.history(of: question.run)?.steps[question.step]?.end?.result
        guard let answer = result?.value, let input = answer["input"] else { return "This question is no longer open." }
        let verb = input == true ? "Approved" : input == false ? "Rejected" : "Answered"
        let credential = answer.string(at: "credential")
        guard credential.hasPrefix(SlackThread.approverPrefix) else { return "\(verb) outside Slack." }
        return "\(verb) by <@\(SlackMessage.escaped(String(credential.dropFirst(SlackThread.approverPrefix.count))))>."
    }
}
