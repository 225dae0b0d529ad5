internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices
internal import MeshStore
internal import MeshSupport

// A message starts a task, answers its question, or joins it while it works.
extension A2AAgent {
    /// An agent with `message` as this label replies without a task.
    private static let replyLabel = "a2a-reply"
    private static let signalName = "message"
    /// How long code has to reach its first `receive` before a message is queued instead.
    private static let receiveWait = Duration.seconds(2)
    /// For all files of a message.
    private static let filesWait = Duration.seconds(60)

    func send(_ params: JSONValue, streams: Bool) async throws -> A2AReply {
        let options = try params.optionalObject("configuration") ?? [:]
        let message = try A2AMessage(in: params)
        let length = try Self.historyLength(in: options)
        let returns = try options.optionalBool("returnImmediately")
        let blocks = try options.optionalBool("blocking")
        let push = try options.optionalObject("taskPushNotificationConfig") ?? options.member("pushNotificationConfig")
        let webhook = try push.map { try self.webhook($0) }
        if let webhook { try await self.service.push.check(webhook) }

        // A client that hangs up must not leave a run without its push notifications.
        var (task, isNew) = try await Task {
            let (id, isNew) = try await self.deliver(message)
            let task = try await self.task(id)
            if let webhook { try await self.add(webhook, to: task) }
            return (task, isNew)
        }.value
        let mayReply = isNew && webhook == nil
        let repliesDirectly = mayReply && (try? self.service.agent(self.name))?.labels[Self.replyLabel] == "message"
        guard !streams else {
            let purpose: A2ATaskStream.Purpose = repliesDirectly ? .directReply : .message
            return .stream(A2ATaskStream(agent: self, snapshot: task, historyLength: length, purpose: purpose))
        }
        let waits = returns != true && blocks != false
        if waits { task = try await self.settled(task) }
        task = try await task.withFiles(from: self.service)
        if waits, mayReply, task.run.status == .completed,
            repliesDirectly || task.run.output.flatMap(A2AVersion.messageParts) != nil
        {
            return .value(self.version.event(replyOf: task))
        }
        return .value(self.version.event(task: self.version.task(task, historyLength: length)))
    }

    /// Returns the task's id, and whether this message has started it.
    private func deliver(_ message: A2AMessage) async throws -> (id: String, isNew: Bool) {
        if let id = message.task { return (try await self.deliver(message, to: self.task(id)), false) }
        var start = try self.start(of: message)
        // A message that is sent again gets the same task, and the same new context.
        let content = start.input.canonical + message.files.map(\.fingerprint).joined()
        let key = digest("a2a", self.service.caller.id ?? "", message.id, message.context ?? "", content)
        start.session = message.context ?? key
        start.idempotencyKey = key
        let waiting: RunView
        do {
            return (try await self.begin(start, with: message), true)
        } catch let refusal as InputRequired {
            waiting = refusal.run
        } catch let error as MeshError where error.code == .conflict {
            // The repeat may have other metadata, such as a new trace.
            let id = scoped(digest(self.name, key), to: self.service.caller.id)
            guard try await self.service.lookUp(id, isWhole: false) != nil else { throw error }
            return (id, true)
        } catch let error as MeshError where error.code == .invalidArgument {
            // An answer need not match the agent's input schema.
            guard let context = message.context,
                let id = try? await self.service.sessions.session(context, of: self.name, after: String(Int.max))
                    .running,
                let run = try? await self.service.continuations.current(of: id).view, run.question != nil
            else { throw error }
            waiting = run
        }
        try await self.answer(waiting, with: message)
        return (waiting.taskID, false)
    }

    private func start(of message: A2AMessage) throws -> RunStart {
        let input = message.input(for: try self.service.agent(self.name))
        var start = RunStart(agent: self.name, input: input, variables: message.variables(beside: input))
        start.user = self.service.user(try message.metadata.optionalString("meshnode/user"))
        return start
    }

    private func begin(_ start: RunStart, with message: A2AMessage) async throws -> String {
        var start = start
        if !message.files.isEmpty {
            // Nothing is fetched for a request that would be refused.
            try self.service.check(start)
            let late = RPCError(.invalidParams, "the message's files did not arrive within \(Self.filesWait)")
            start.files = try await withTimeout(Self.filesWait, throwing: late) {
                try await A2AFile.load(message.files, for: self.service.agent(self.name), using: self.service)
            }
        }
        return try await self.service.start(start)
    }

    private func deliver(_ message: A2AMessage, to task: A2ATask) async throws -> String {
        guard message.context ?? task.contextID == task.contextID else {
            throw RPCError(.invalidParams, "task \(task.id) belongs to another context")
        }
        guard !task.turns.dropFirst().contains(where: { $0.message["message_id"]?.string == message.id }) else {
            return task.id
        }
        guard !task.run.status.isFinal else {
            throw RPCError(
                .unsupportedOperation,
                "task \(task.id) has ended as \(task.run.status.rawValue); send the message with only its contextId")
        }
        if task.run.question != nil || message.question != nil {
            try await self.answer(task.run, with: message)
        } else if try await self.service.notes.note(Self.noteName(of: message, to: task.run)) != nil {
            return task.id
        } else if message.files.isEmpty, try await self.receivesMessages(task.run) {
            do {
                _ = try await self.service.signal(
                    task.run.id, name: Self.signalName, input: message.content, idempotencyKey: message.id)
            } catch let error as MeshError where error.code == .conflict {
                throw RPCError(.unsupportedOperation, error.message)
            }
        } else {
            try await self.queue(message, in: task)
        }
        return task.id
    }

    private func answer(_ run: RunView, with message: A2AMessage) async throws {
        guard let question = run.questions.first(where: { $0.id == message.question ?? $0.id }) else {
            throw RPCError(
                run.questions.isEmpty ? .unsupportedOperation : .invalidParams,
                "the question in 'metadata' is not open; get the task for its state")
        }
        guard message.files.isEmpty else {
            throw RPCError(.contentTypeNotSupported, "the task waits for an answer, which is text or data and no file")
        }
        let answer = try Answer(
            message.answer(to: question), by: self.service.caller.name, comment: message.metadata["comment"]?.string)
        try await self.service.notes.leave(note: true, as: Self.noteName(of: message, to: run), for: .seconds(86_400))
        _ = try await self.service.questions.resume(run.id, with: answer, to: question.id, inChat: true)
    }

    /// Marks an answer, so that its repeat does not become a new message to the task, which is working by then.
    private static func noteName(of message: A2AMessage, to run: RunView) -> String {
        digest("a2a-answer", run.id, message.id, message.content.canonical)
    }

    /// Whether the run waits for the signal, or has done so before.
    private func receivesMessages(_ start: RunView) async throws -> Bool {
        let isCode = !["Agent", "Workflow"].contains(try self.service.agent(self.name).kind)
        var run = start
        var backoff = PollBackoff(for: Self.receiveWait)
        while !run.steps.contains(where: { $0.kind == "signal" && $0.name == Self.signalName }) {
            guard isCode, try await backoff.wait(),
                let latest = try await self.service.lookUp(run.id, isWhole: false)?.view, !latest.status.isFinal
            else { return false }
            run = latest
        }
        return true
    }

    /// Makes the message the task's next turn.
    private func queue(_ message: A2AMessage, in task: A2ATask) async throws {
        let first = task.turns[0].start
        guard first.session != nil, first.parent == nil, first.owner == self.service.caller.id else {
            throw RPCError(
                .unsupportedOperation, "task \(task.id) is in no context of this caller; send a message without taskId")
        }
        guard task.turns.count < A2ATask.turnsMax else {
            throw RPCError(
                .unsupportedOperation,
                "a task takes \(A2ATask.turnsMax) messages; send this one with only its contextId")
        }
        var start = try self.start(of: message)
        start.id = task.nextRunID
        start.session = first.session
        start.labels = [A2ATask.label: task.id]
        start.user = start.user ?? first.user
        let webhooks = try await self.service.push.webhooks(of: task.id)
        let id: String
        do { id = try await self.begin(start, with: message) } catch is InputRequired {
            throw RPCError(.unsupportedOperation, "this context has just asked a question; get the task, and answer it")
        } catch let error as MeshError where error.code == .conflict {
            // Another message may have taken this turn.
            guard case let latest = try await self.task(task.id), latest.turns.count > task.turns.count else {
                throw error
            }
            return try await self.queue(message, in: latest)
        }
        for webhook in webhooks { try await self.service.push.add(webhook, to: id) }
    }
}
