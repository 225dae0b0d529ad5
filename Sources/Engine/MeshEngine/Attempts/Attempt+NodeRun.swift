package import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
package import MeshRuns
internal import MeshStore
internal import Synchronization

extension Attempt: NodeRun {
    package var isChild: Bool { self.record.parent != nil && !self.isEvaluated }
    package var owner: String? { self.record.owner }
    package var actsFor: String? { self.record.actsFor }
    package var user: String? { self.record.tags?.user }
    package var isTrial: Bool { self.record.isTrial }
    package var sortsMappings: Bool { self.record.tags?.keepsOrder != true }

    /// The agent that a case evaluates takes the case's run for its caller.
    private var isEvaluated: Bool { self.record.tags?.evaluation?.run.map { $0 == self.record.parent?.run } ?? false }

    private var sessionPath: ActorPath? { SessionRun(self).path }

    /// Nil unless the run is evaluated on a case.
    func caseConversation() async throws -> [ChatMessage]? {
        if let given = self.sessionNotes.withLock({ $0.filteredHistory }) { return given }
        return self.isEvaluated ? try await self.interceptor?.conversation(in: self) ?? [] : nil
    }

    package func conversation(lastExchanges count: Int) async throws -> [ChatMessage] {
        if let given = try await self.caseConversation() { return given.lastExchanges(count) }
        // Not a step: these entries cannot change while the run holds the session. A canceled run still replays them.
        return try await Task { try await SessionRun(self).messages(ofLast: count) }.value
    }

    package func remember(_ message: ChatMessage) { self.sessionNotes.withLock { $0.remembered.append(message) } }

    package func keepSession(for timeToLive: Duration?, withEpisodes: Bool, shared: Bool, isCopied: Bool) async throws {
        guard let path = self.sessionPath else { return }
        let command = GateActor.Command.keep(
            run: self.id, milliseconds: timeToLive?.timerMilliseconds, episodes: withEpisodes, shared: shared,
            copied: isCopied ? true : nil)
        // A canceled run still replays its steps, so this must not throw for a cancellation.
        _ = try await Task { try await self.actors.call(path, command, as: Bool.self).answer }.value
    }

    package func usage(withSession: Bool) async throws -> (run: Usage, session: Usage) {
        await self.commits.flush()
        let run = try await self.service.record(of: self.id)?.open?.costs.usage ?? Usage()
        guard withSession, let path = self.sessionPath else { return (run, Usage()) }
        let gate = try await self.actors.call(path, GateActor.Command.read(from: nil), as: GateActor.Record.self)
        return (run, gate.answer.usage ?? Usage())
    }

    package func providerKey() async throws -> ProviderKey? {
        guard let marker = self.record.keyMarker else { return nil }
        return try await ProviderKeys.fetch(marker, in: self.actors.mesh)
    }

    package func signature(of agent: String) throws -> (description: String, input: JSONValue) {
        let contract = try self.ownersService.agent(agent)
        return (contract.description, contract.inputSchema)
    }

    package func showToolCall(_ name: String, arguments: JSONValue, key: String) async throws -> String {
        let start = StepStart(key: key, kind: .tool, name: name, arguments: arguments)
        return try await self.execute(start, mode: .lazy) { _ in #"{"ok":true}"# }.result?.value.text ?? ""
    }

    package func hideChildren() { self.children.withLock { $0.hide() } }

    package func stopRecording() { self.observer.turnOff() }
    package func replays(tool: String) -> Bool { self.interceptor?.replaces(tool: tool) == true }

    package func record(guardrails: JSONValue) {
        let rules = RawJSON(guardrails)
        let steps = self.state.withLock { $0.history.steps }
        self.observer.keep(
            guardrails: steps.values.contains { $0.end != nil && $0.start.guardrails == rules } ? nil : rules)
    }

    /// The step of a refusal has no digest, and nothing below it.
    package func hasAccepted(toolCall key: String) -> Bool {
        let steps = self.state.withLock { $0.history.steps }
        return steps[key]?.start.digest != nil || steps.keys.contains { $0.hasPrefix(key + "/") }
    }

    package func filterCaseHistory(_ change: (inout [ChatMessage]) async throws -> Void) async throws {
        guard self.isEvaluated, case var messages = try await self.conversation(lastExchanges: .max), !messages.isEmpty
        else { return }
        try await change(&messages)
        self.sessionNotes.withLock { [messages] in $0.filteredHistory = messages }
    }
}
