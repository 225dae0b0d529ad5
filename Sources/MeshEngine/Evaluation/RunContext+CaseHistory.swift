internal import Synchronization

extension RunContext {
    /// Lets `change` rewrite the conversation that a case gives to this run. Other runs have none.
    package func filterCaseHistory(_ change: (inout [ChatMessage]) async throws -> Void) async throws {
        guard let attempt = self.host as? Attempt, attempt.isEvaluated else { return }
        var messages = try await self.conversation(lastExchanges: .max)
        guard !messages.isEmpty else { return }
        try await change(&messages)
        attempt.state.withLock { [messages] in $0.filteredHistory = messages }
    }
}
