internal import MeshAPI
internal import MeshRuns

extension ChatReply {
    /// For a served model whose engine reports no tokens. Budgets count them, and clients compact by them.
    mutating func estimateMissingUsage(ofRequestWeighing weight: Int) {
        guard self.usage.tokensIn == 0 else { return }
        self.usage.tokensIn = weight / RetryPolicy.bytesPerToken
        guard self.usage.tokensOut == 0 else { return }
        var message = ChatMessage(.assistant, self.text, toolCalls: self.toolCalls)
        message.reasoning = self.reasoning
        self.usage.tokensOut = message.weight / RetryPolicy.bytesPerToken
    }
}
