internal import MeshAPI
public import MeshModels
internal import Synchronization

// What only the daemon's own agents can do with their run.
extension RunContext {
    var attempt: Attempt {
        guard let attempt = self.host as? Attempt else { preconditionFailure("run \(self.id) is not the daemon's") }
        return attempt
    }

    /// The caller's key for a model provider, if it has sent one. Use it inside a step, and never record it.
    func providerKey() async throws -> ProviderKey? {
        guard let marker = self.attempt.state.withLock({ $0.history.record.keyMarker }) else { return nil }
        return try await ProviderKeys.fetch(marker, in: self.attempt.actors.mesh)
    }

    /// The messages of the session's last exchanges before this run. Empty without a session.
    public func conversation(lastExchanges count: Int) async throws -> [ChatMessage] {
        let open = self.attempt.state.withLock { $0.history.record.open }
        guard self.session != nil, let open, let path = open.gates.first?.actor else { return [] }
        // Not a step: these entries cannot change while the run holds the session. A canceled run still replays them.
        let (actors, range) = (self.attempt.actors, max(0, open.history - count)..<open.history)
        return try await Task { try await actors.conversation(at: path, range).messages }.value
    }

    /// Adds a message to the session's conversation, when the run has completed or was canceled.
    public func remember(_ message: ChatMessage) {
        self.attempt.state.withLock { $0.exchange.messages.append(message) }
    }
}
