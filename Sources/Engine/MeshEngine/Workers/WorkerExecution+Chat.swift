internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

// The frames `chat` and `mcp`: the steps of a conversation that the node executes for a worker.
extension WorkerExecution {
    private static let toolsMax = 128

    func chat(_ frame: WorkerFrame.Chat, key: String) async throws -> NodeFrame.Answer? {
        let sessionRun = SessionRun(self.attempt)
        var chat = try self.chats.withLock { try $0.take(continuedBy: frame) }
        chat.add(self.attempt.calls.withLock { $0.accounts })
        for (key, call, result) in chat.latestResults where chat.usesHistory {
            sessionRun.note(call, result: result, at: key)
        }
        if chat.usesHistory { sessionRun.note { $0.chatKeys.insert(key) } }
        let end = try await self.attempt.execute(StepStart(frame, key: key), mode: .lazy) { step in
            JSONValue(encoding: try await self.reply(to: frame, in: &chat, as: step))
        }
        // A chat goes on after tool calls, and after an answer that does not match its schema.
        if let result = end.result, let reply = try? JSON.decode(ModelStep.Reply.self, from: result.bytes),
            reply.calls != nil || frame.schema != nil
        {
            for (index, call) in (reply.calls ?? []).enumerated() { sessionRun.note(call, at: "\(key)/\(index)") }
            self.chats.withLock { [chat] in $0.keep(chat, after: reply, at: key) }
        }
        return NodeFrame.Answer(end)
    }

    func useTools(_ frame: WorkerFrame.MCP, key: String) async throws -> JSONValue {
        guard frame.all != true else { return try await self.useAllTools(frame, key: key) }
        let permissions = self.attempt.ownersService.permissions
        // A replay does not need the agent, so only a step's body throws.
        let tools = Result { try permissions.tools(of: frame.agent) }
        if case .success(let source) = tools { self.chats.withLock { $0.fileSource = source } }
        guard let call = frame.call, case let server = frame.server ?? "" else {
            return try await self.run.step("tools", name: String(frame.agent.prefix(128)), key: key) { _ in
                try await tools.get().list()
            }.value
        }
        let name = String(call.name.prefix(64))
        let once = (try? tools.get())?.isOnce(server: server) == true
        let input = (try? JSON.decode(JSONValue.self, from: call.embeddable.arguments.utf8)) ?? .string(call.arguments)
        let text = try await self.run.step("tool", name: name, key: key, input: input, once: once) {
            JSONValue.string(try await tools.get().call(call, server: server, of: frame.agent, as: $0, in: self.run))
        }.value
        self.keepFiles(of: call, at: key, from: try? tools.get(), usesWorkspace: false)
        return text
    }

    /// The worker gets only the text of a result, so the node adds the files when the worker passes that on.
    private func keepFiles(of call: ToolCall, at key: String, from tools: (any SharedTools)?, usesWorkspace: Bool) {
        guard let tools, case let files = tools.files(ofCallAt: key, usesWorkspace: usesWorkspace, in: self.run),
            !files.isEmpty
        else { return }
        self.chats.withLock { $0.keep(files, of: call) }
    }

    /// For `tools_of`. The node takes the steps that the agent would, such as approvals, below the frame's key.
    private func useAllTools(_ frame: WorkerFrame.MCP, key: String) async throws -> JSONValue {
        self.attempt.calls.withLock { $0.lend(key) }
        let permissions = self.attempt.ownersService.permissions
        let tools = Result { try permissions.tools(of: frame.agent, all: true) }
        if case .success(let source) = tools { self.chats.withLock { $0.fileSource = source } }
        let value: JSONValue
        // A replay does not need the agent. A child and a remote agent have further steps to replay, and the step of
        // an actor has its reply instead of the tool's text.
        var known = self.attempt.recordedStep(at: key)
        if let end = known?.end, known?.start.kind != .agent { known?.end = try await self.attempt.values.whole(end) }
        if let known, let end = known.end,
            known.start.copy ?? .exact == .exact, known.start.kind != .agent, !known.start.isActorCall,
            known.start.facts?.isProvisional != true,
            frame.call == nil || end.result?.value.object == nil
        {
            self.attempt.reach(key, withInner: true)
            if let error = try await self.attempt.execute(known.start, { _ in .null }).error {
                throw error == .canceled ? CancellationError() : error.thrown(by: key)
            }
            value = end.result?.value ?? .null
        } else if let writes = frame.files {
            value = try await tools.get().apply(writes, at: key, in: self.run)
        } else if let call = frame.call {
            guard let lent = self.chats.withLock({ $0.lent[frame.agent] }) else {
                throw AgentError(.invalidArgument, "the tools of '\(frame.agent.prefix(64))' have not been listed")
            }
            value = .string(
                try await tools.get().perform(call, server: frame.server ?? "", of: lent, at: key, in: self.run))
        } else {
            value = JSONValue(encoding: try await tools.get().lend(at: key, in: self.run))
        }
        if frame.files != nil, !self.channel.features.contains(LentWorkspace.workerFeature) { return true }
        if let call = frame.call {
            let listed = self.chats.withLock { $0.lent[frame.agent] }?.tools.first { $0["name"]?.string == call.name }
            self.keepFiles(of: call, at: key, from: try? tools.get(), usesWorkspace: listed?["ordered"] == true)
        }
        guard frame.call == nil, frame.files == nil else { return value }
        let lent = try JSON.decode(LentTools.self, from: JSON.encode(value))
        self.chats.withLock { $0.lent[frame.agent] = lent }
        // The skills are an aid here: a call that needs them reports why they are missing.
        if let skills = try? await tools.get().instructions(ofSkills: lent.skills, in: self.run) {
            SessionRun(self.attempt).note(skills: skills)
        }
        return value
    }

    private func reply(to frame: WorkerFrame.Chat, in chat: inout WorkerChat, as step: RunStep) async throws
        -> ModelStep.Reply
    {
        let named = try self.attempt.ownersService.permissions.model(
            named: frame.model)
        let model = self.chats.withLock { $0.fileSource }?.loadingFiles(for: named, in: self.run) ?? named
        let request = try Self.request(for: frame)
        let sessionRun = SessionRun(self.attempt)
        let streams = frame.stream == true
        var transcript = try await self.transcript(of: &chat, like: frame, model: model)
        var manager = ContextManager(model, in: sessionRun)
        manager.mayRecall = frame.recall == true
        manager.isSupplied = self.usesSuppliedHistory
        if frame.steer == true, chat.usesHistory { manager.steering = { input, _ in input } }
        let call = ModelStep(in: step) { event in
            if streams, case .text(let text) = event { step.chunk(text) }
            if streams, case .reasoning(let text) = event { step.output.reasoning(text) }
        }
        let (answer, checked) = try await manager.ask(request, about: &transcript, in: call)
        if frame.partial != true { try answer.requireWholeText(unless: "the option 'partial' of ctx.chat") }
        var reply = checked
        chat.transcript = transcript
        if chat.usesHistory, reply.calls != nil { reply.usesHistory = true }
        return reply
    }

    /// Adds the frames that the chat's transcript lacks. A replay needs no transcript until it asks the model again.
    private func transcript(of chat: inout WorkerChat, like frame: WorkerFrame.Chat, model: any ChatModel) async throws
        -> Transcript
    {
        let sessionRun = SessionRun(self.attempt)
        var transcript: Transcript
        if let known = chat.transcript {
            transcript = known
        } else {
            transcript = try await self.begin(chat, like: frame)
        }
        for round in exchange(&chat.rounds, with: []) {
            sessionRun.replay(round.reply, of: round.key, in: &transcript)
            var messages = try round.following.map(round.message)
            let calls = round.reply.recall == true ? messages.first?.toolCalls ?? [] : []
            for (index, call) in calls.enumerated() where call.name == RecallTool.name {
                let key = "\(round.key)/\(index)"
                let result = try await RecallTool(over: transcript, model: model, in: sessionRun).result(
                    of: call, key: key)
                messages.insert(result, at: min(index + 1, messages.count))
            }
            transcript.append(messages)
        }
        return transcript
    }

    private func begin(_ chat: WorkerChat, like frame: WorkerFrame.Chat) async throws -> Transcript {
        let given = try await self.withFiles(chat.first)
        let instructions = Array(given.prefix { $0.role == .system })
        let count = max(0, min(frame.history ?? 0, Int(Int32.max)))
        var transcript = Transcript()
        if count > 0, self.usesSuppliedHistory {
            transcript.supply(try await self.history(lastExchanges: count))
        } else if count > 0 {
            transcript = try await SessionRun(self.attempt).transcript(
                frame.movesInBlocks == true ? .blocks(count) : .exact(count))
        }
        transcript.system = count == 0 ? instructions : self.instructions(after: instructions)
        transcript.guidance = frame.toolsOf.flatMap { agent in self.chats.withLock { $0.lent[agent]?.guidance } } ?? ""
        // The function may keep a conversation of its own, whose last question is the current one.
        let question = given.lastIndex { $0.role == .user } ?? instructions.count
        transcript.supply(Array(given[instructions.count..<question]))
        transcript.append(Array(given[question...]))
        return transcript
    }

    private func withFiles(_ given: [JSONValue]) async throws -> [ChatMessage] {
        var messages = [ChatMessage]()
        var attached = Set<JSONValue>()
        for json in given {
            var message = try WorkerChat.message(json)
            for position in json["attach"]?.array ?? [] {
                guard let index = position.integer, self.run.files.indices.contains(index),
                    attached.insert(position).inserted
                else {
                    throw AgentError(.invalidArgument, "'attach' lists positions of the input's files, each once")
                }
                var file = self.run.files[index]
                file.bytes = try await self.run.bytes(of: file)
                message.files = (message.files ?? []) + [file]
            }
            messages.append(message)
        }
        return messages
    }

    /// The request has no messages yet; the caller adds them.
    private static func request(for frame: WorkerFrame.Chat) throws -> ChatRequest {
        let tools = frame.tools ?? []
        guard !frame.messages.isEmpty, tools.count <= Self.toolsMax else {
            throw AgentError(.invalidArgument, "a model call has at least 1 message and at most \(Self.toolsMax) tools")
        }
        try JSONValue.array(
            frame.messages + tools.map(\.parameters) + [frame.schema ?? .null, .object(frame.parameters ?? [:])]
        )
        .checkSize(as: "the request to the model")
        var request = ChatRequest(
            messages: [],
            tools: tools.map {
                ToolDescription(
                    name: $0.name, description: $0.description ?? "", parameters: $0.parameters,
                    isStrict: $0.strict == true)
            },
            responseSchema: tools.isEmpty ? frame.schema : nil)
        request.parameters["temperature"] = frame.temperature.map(JSONValue.number)
        request.parameters["max_tokens"] = frame.tokensMax.map(JSONValue.integer)
        request.parameters.merge(frame.parameters ?? [:]) { own, _ in own }
        return request
    }
}
