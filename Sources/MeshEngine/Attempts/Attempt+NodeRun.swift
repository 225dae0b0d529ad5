internal import MeshAPI
internal import MeshCore
internal import Synchronization

extension Attempt: NodeRun {
    var isChild: Bool { self.record.parent != nil && !self.isEvaluated }
    var owner: String? { self.record.owner }
    var remembered: RawJSON { RawJSON(encoding: self.state.withLock { $0.exchange.messages }) }

    private var sessionPath: ActorPath? { self.session == nil ? nil : self.record.open?.gates.all.first?.actor }

    func conversation(lastExchanges count: Int) async throws -> RawJSON {
        if let history = try await self.caseHistory(lastExchanges: count) { return history }
        guard let path = self.sessionPath, let end = self.record.open?.gates.history else { return RawJSON(.array([])) }
        // Not a step: these entries cannot change while the run holds the session. A canceled run still replays them.
        let first = max(0, end - count)
        let messages = try await Task { try await self.actors.conversation(at: path, first..<end).messages }.value
        self.recorder.note(messages, of: StepRecord.Conversation(path: path.description, from: first, to: end))
        return RawJSON(encoding: messages)
    }

    func remember(_ message: RawJSON) {
        guard var message = try? JSON.decode(ChatMessage.self, from: message.bytes) else { return }
        message.content = Secrets.redactor.redact(message.content)
        self.state.withLock { [message] in $0.exchange.messages.append(message) }
    }

    func keepSession(for timeToLive: Duration?, withEpisodes: Bool, shared: Bool) async throws {
        guard let path = self.sessionPath else { return }
        let command = GateActor.Command.keep(
            run: self.id, milliseconds: timeToLive?.timerMilliseconds, episodes: withEpisodes, shared: shared)
        // A canceled run still replays its steps, so this must not throw for a cancellation.
        _ = try await Task { try await self.actors.call(path, command, as: Bool.self).answer }.value
    }

    func usage(withSession: Bool) async throws -> (run: Usage, session: Usage) {
        let run = try await self.service.record(of: self.id)?.open?.costs.usage ?? Usage()
        guard withSession, let path = self.sessionPath else { return (run, Usage()) }
        let gate = try await self.actors.call(path, GateActor.Command.read(from: nil), as: GateActor.Record.self)
        return (run, gate.answer.usage ?? Usage())
    }

    func providerSecret() async throws -> (provider: String, secret: String)? {
        guard let marker = self.record.keyMarker else { return nil }
        let key = try await ProviderKeys.fetch(marker, in: self.actors.mesh)
        return (key.provider, key.secret)
    }

    func signature(of agent: String) throws -> (description: String, input: JSONValue) {
        let contract = try self.service.engine.service(forOwnerOf: self.record).agent(agent)
        return (contract.description, contract.inputSchema)
    }

    func showToolCall(_ name: String, arguments: JSONValue, key: String) async throws -> String {
        let start = StepStart(key: key, kind: "tool", name: name, arguments: arguments)
        return try await self.execute(start, mode: .lazy) { _ in #"{"ok":true}"# }.result?.value.text ?? ""
    }

    func hideChildren() { self.state.withLock { $0.hidesChildren = true } }
}

// The same with the types of models.
extension RunContext {
    package var owner: String? { self.host.node?.owner }

    package var remembered: [ChatMessage] {
        self.host.node.flatMap { try? JSON.decode(from: $0.remembered.bytes) } ?? []
    }

    /// The caller's key for a model provider, if it has sent one. Use it inside a step, and never record it.
    package func providerKey() async throws -> ProviderKey? {
        try await self.host.node?.providerSecret().map { ProviderKey(checked: $0, secret: $1) }
    }

    /// The messages of the session's last exchanges before this run. Empty without a session.
    public func conversation(lastExchanges count: Int) async throws -> [ChatMessage] {
        guard let messages = try await self.host.node?.conversation(lastExchanges: count) else { return [] }
        return try JSON.decode(from: messages.bytes)
    }

    /// Adds a message to the session's conversation, when the run has completed or was canceled.
    public func remember(_ message: ChatMessage) { self.host.node?.remember(RawJSON(encoding: message)) }
}
